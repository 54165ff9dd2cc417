;; Stands between Python and WASI's C library, where that would give wrong answers.
(module
  (import "env" "memory" (memory 0))
  (import "libc.so" "stat" (func $stat (param i32 i32) (result i32)))
  (import "libc.so" "lstat" (func $lstat (param i32 i32) (result i32)))
  (import "libc.so" "fstat" (func $fstat (param i32 i32) (result i32)))
  (import "libc.so" "fstatat" (func $fstatat (param i32 i32 i32 i32) (result i32)))
  (import "libc.so" "open" (func $open (param i32 i32 i32) (result i32)))
  (import "libc.so" "openat" (func $openat (param i32 i32 i32 i32) (result i32)))
  (import "libc.so" "write" (func $write (param i32 i32 i32) (result i32)))
  (import "libc.so" "read" (func $read (param i32 i32 i32) (result i32)))
  (import "libc.so" "pwrite" (func $pwrite (param i32 i32 i32 i64) (result i32)))
  (import "libc.so" "pread" (func $pread (param i32 i32 i32 i64) (result i32)))
  (import "libc.so" "lseek" (func $lseek (param i32 i64 i32) (result i64)))

  ;; It reports no permissions, so an archive that a script packs would hold files that nobody may
  ;; read. These report 644 for files and 755 for folders.
  (func $permit (param $failed i32) (param $stat i32) (result i32) (local $mode i32)
    (if (local.get $failed) (then (return (local.get $failed))))
    (local.set $mode (i32.load offset=24 (local.get $stat)))
    (i32.store offset=24 (local.get $stat)
      (i32.or (local.get $mode)
        (select (i32.const 0x1ed) (i32.const 0x1a4) (i32.eq (local.get $mode) (i32.const 0x4000)))))
    (i32.const 0))
  (func (export "stat") (param i32 i32) (result i32)
    (call $permit (call $stat (local.get 0) (local.get 1)) (local.get 1)))
  (func (export "lstat") (param i32 i32) (result i32)
    (call $permit (call $lstat (local.get 0) (local.get 1)) (local.get 1)))
  (func (export "fstat") (param i32 i32) (result i32)
    (call $permit (call $fstat (local.get 0) (local.get 1)) (local.get 1)))
  (func (export "fstatat") (param i32 i32 i32 i32) (result i32)
    (call $permit
      (call $fstatat (local.get 0) (local.get 1) (local.get 2) (local.get 3)) (local.get 2)))

  ;; A seek to before the start fails, yet leaves the position at the end.
  (func (export "lseek") (param $fd i32) (param i64 i32) (result i64) (local $was i64) (local $at i64)
    (local.set $was (call $lseek (local.get $fd) (i64.const 0) (i32.const 1)))
    (local.set $at (call $lseek (local.get $fd) (local.get 1) (local.get 2)))
    (if (i32.and (i64.lt_s (local.get $at) (i64.const 0)) (i64.ge_s (local.get $was) (i64.const 0)))
      (then (drop (call $lseek (local.get $fd) (local.get $was) (i32.const 0)))))
    (local.get $at))

  ;; It reads and writes a file through two streams whose positions drift apart, and with O_APPEND
  ;; it jumps to the end whenever it is asked for the position. These use no streams, and keep
  ;; O_APPEND (1) to themselves. SEEK_SET is 0, SEEK_CUR 1 and SEEK_END 2.
  (table $appends 2048 funcref)
  (elem declare func $note)
  (func $note (param $fd i32) (param $flags i32) (result i32)
    (if (i32.lt_u (local.get $fd) (table.size $appends)) (then
      (table.set $appends (local.get $fd)
        (select (result funcref) (ref.func $note) (ref.null func)
          (i32.and (local.get $flags) (i32.const 1))))))
    (local.get $fd))
  (func $advance (param $fd i32) (param $at i64) (param $size i32) (result i32)
    (if (i32.gt_s (local.get $size) (i32.const 0)) (then
      (drop (call $lseek
        (local.get $fd) (i64.add (local.get $at) (i64.extend_i32_u (local.get $size))) (i32.const 0)))))
    (local.get $size))
  (func (export "open") (param i32 i32 i32) (result i32)
    (call $note
      (call $open (local.get 0) (i32.and (local.get 1) (i32.const -2)) (local.get 2))
      (local.get 1)))
  (func (export "openat") (param i32 i32 i32 i32) (result i32)
    (call $note
      (call $openat (local.get 0) (local.get 1) (i32.and (local.get 2) (i32.const -2)) (local.get 3))
      (local.get 2)))
  (func (export "read") (param $fd i32) (param i32 i32) (result i32) (local $at i64)
    (local.set $at (call $lseek (local.get $fd) (i64.const 0) (i32.const 1)))
    (if (i64.lt_s (local.get $at) (i64.const 0)) ;; a standard stream
      (then (return (call $read (local.get $fd) (local.get 1) (local.get 2)))))
    (call $advance (local.get $fd) (local.get $at)
      (call $pread (local.get $fd) (local.get 1) (local.get 2) (local.get $at))))
  (func (export "write") (param $fd i32) (param i32 i32) (result i32) (local $at i64)
    (local.set $at (call $lseek (local.get $fd) (i64.const 0) (i32.const 1)))
    (if (i64.lt_s (local.get $at) (i64.const 0))
      (then (return (call $write (local.get $fd) (local.get 1) (local.get 2)))))
    (if (i32.eqz (ref.is_null (table.get $appends (local.get $fd))))
      (then (local.set $at (call $lseek (local.get $fd) (i64.const 0) (i32.const 2)))))
    (call $advance (local.get $fd) (local.get $at)
      (call $pwrite (local.get $fd) (local.get 1) (local.get 2) (local.get $at)))))
