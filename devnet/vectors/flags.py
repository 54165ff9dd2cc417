"""The flags that label test vectors, each with the attack or bug that it should catch."""

FLAGS = {
    "Valid": "What an honest peer sends; refusing it breaks the network.",
    "OptionalField": "Fields that earlier releases leave out; refusing them breaks newer peers.",
    "EdgeOfBounds": "Values at the ends of their ranges: the last ones that are still allowed.",
    "Rejection": "An operation that the rules reject. The batch is valid, and its entry must name "
    "the same reason and move the same fee everywhere.",
    # --- signing context -----------------------------------------------------------------------
    "WrongDomain": "Signed for another protocol or major version, so that a signature made "
    "elsewhere would count here.",
    "WrongNetwork": "Signed for another network: a replay across networks.",
    "WrongCommittee": "Of another committee: a replay between neighbours.",
    "WrongEpoch": "Of another epoch: a replay by former members.",
    "WrongType": "Signed as another type of message: a vote for one phase counted in another.",
    "Replay": "An unchanged statement that is valid in another place.",
    # --- keys and signatures -------------------------------------------------------------------
    "SwappedSigner": "One key's signature under another's name.",
    "NotAMember": "A valid signature of somebody who has no vote.",
    "SmallOrderKey": "A public key of small order, for which signatures are made without a "
    "secret. Common libraries may accept it: check the key.",
    "SmallOrderR": "A signature whose R is of small order: the equation holds, OpenSSL accepts it "
    "and libsodium does not. Honest members could disagree about it: check R.",
    "MixedOrderR": "A point of small order was added to a signature's R: verifiers that use the "
    "cofactor accept it, others do not. Honest members could disagree about it.",
    "MixedOrderKey": "A point outside of the prime-order subgroup.",
    "NonCanonicalPoint": "A second encoding of a point: two identities for one key.",
    "NotOnCurve": "32 bytes that do not encode a point.",
    "MalleableSignature": "S + L in place of S: a second signature for one statement.",
    "NoSignature": "A signature of zeros, or of another length.",
    "ChangedByte": "A valid statement with one bit flipped.",
    # --- COSE ----------------------------------------------------------------------------------
    "WrongAlgorithm": "A valid signature under a header that names another algorithm.",
    "OtherHeader": "Headers that are missing, additional, misplaced or in another order.",
    "DetachedPayload": "COSE without a payload.",
    "OtherForm": "Not an array of the expected form.",
    # --- CBOR ----------------------------------------------------------------------------------
    "Truncated": "Cut off.",
    "TrailingBytes": "Bytes after the end: two byte strings for one meaning.",
    "DuplicateKey": "A map key twice: some readers keep the first value, others the last.",
    "UnsortedKeys": "Map keys in another order: a second encoding.",
    "NonShortestInt": "An integer or a length longer than needed: a second encoding.",
    "IndefiniteLength": "Indefinite length: a second encoding, and unbounded for readers.",
    "Tag": "A CBOR tag, which readers may convert to another type.",
    "Float": "A floating-point number: the protocol has none.",
    "BigNumber": "A number beyond 64 bits.",
    "SimpleValue": "Undefined and simple values other than true, false and null.",
    "NotText": "Text that is not UTF-8.",
    "KeyNotText": "A map key that is not text.",
    "Malformed": "Not CBOR at all.",
    "TooDeep": "Nested deeper than 16 levels.",
    "TooLong": "Longer than its bound, which is checked before anything is decoded.",
    # --- schema --------------------------------------------------------------------------------
    "UnknownField": "A field that this version does not know: refused in what is signed, "
    "ignored in hop messages.",
    "UnknownType": "A type that does not exist.",
    "MissingField": "A field is missing.",
    "WrongFieldType": "A field of another CBOR type.",
    "OutOfBounds": "A value, a length or a count beyond its bounds.",
    # --- frames --------------------------------------------------------------------------------
    "FrameLength": "A length of 0, or beyond the bound.",
    # --- meaning -------------------------------------------------------------------------------
    "TooFewSigners": "Fewer signatures than a quorum.",
    "RepeatedSigner": "One signer counted twice.",
    "UnorderedSigners": "Signers not in ascending order: a second encoding.",
    "BadSignatureInside": "One signature of several is not valid.",
    "SameTwice": "The same statement twice as evidence: it proves nothing.",
    "NoContradiction": "Two statements that an honest signer may both sign.",
    "WrongSubject": "Evidence against somebody whom its statements do not convict.",
    "WrongHash": "A hash, root or link that does not match its content.",
    "WrongPosition": "Another position, index or path than the one that is proven.",
    "WrongInput": "A digest that was computed from other values.",
    "WrongResult": "A result that does not follow from its inputs.",
    "Stale": "Proven by members who may already have taken their bonds back.",
    "MissingInventory": "A phase that closed without the inventories of a quorum: how a leader "
    "would leave out somebody's bid.",
    "WrongView": "Of another view: votes of two views counted together, or a view not left.",
    "MissingProof": "A claim without its proof, or with a proof of something else.",
    "HiddenPrepared": "A prepared batch is missing from the new view: it would be lost, though a "
    "quorum may have executed it already.",
    "WrongPrefix": "Not the PeerId of an Ed25519 key.",
}
