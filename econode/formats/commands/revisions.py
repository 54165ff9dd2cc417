"""The revisions of the messages about commands, and the abilities that each has brought.

Only this module compares revisions. Release 0.4.0 has revision 0, and ignores later fields.
Release 0.5.0 has revision 3; revisions 1 and 2 were steps of its development. Release 0.6.0 has
revision 5, and revision 4 was such a step. Release 0.7.0 has revision 6.
"""

from typing import Self

import msgspec

REVISION = 6
"""The revision of this release."""
_REVISION_OF_LASTING_PROJECTS = 1
_REVISION_OF_TOOLS = 2
_REVISION_OF_QUEUE = 3
_REVISION_OF_CHAINS = 4
_REVISION_OF_IMAGES = 5
_REVISION_OF_SYSTEMS = 6


class SellerAbilities(msgspec.Struct, frozen=True, kw_only=True):
    """The abilities of a seller's release. `Done` and `Progress` carry its revision."""

    keeps_cache: bool
    """The seller keeps a project's `~/.cache`, and returns files from outside it. Since 0.5.0."""
    can_forget: bool
    """The seller deletes a project or its cache on a `Forget`. Since 0.5.0."""
    mounts_includes: bool
    """The seller mounts files outside the project: includes and carried packages. Since 0.5.0."""
    starts_in_subfolder: bool
    """The seller starts a command in the order's `working_folder`. Since 0.5.0."""
    installs_tools: bool
    """The seller builds the order's `tools`, which `--with` names. Since 0.5.0."""
    has_queue: bool
    """The seller stores its queue, takes `Withdraw`, and obeys an order's `rate`, `bid`, `gpus`,
    `time_limit_s` and `may_retry`. Since 0.5.0."""
    lends_idle_cores: bool
    """The seller lends idle cores to an order that `borrows`, and bills busy ones. Since 0.5.0."""
    runs_arrays: bool
    """The seller takes an order that `is_array`, as `--each` needs. Since 0.5.0."""
    has_streams: bool
    """The seller serves terminals, shells and forwarded ports. Since 0.5.0."""
    stores_offered_chunks: bool
    """The seller stores the chunks that come with an `Offer`. Since 0.5.0."""
    explains_failures: bool
    """An outcome says whether the run has begun, and whether it met its own limit. Since 0.6.0."""
    names_grants: bool
    """A probe's response says whether the seller grants folders and the network. Since 0.6.0."""
    runs_chains: bool
    """The seller lets an order that `follows` wait for a `Follow`. Since 0.6.0."""
    states_conditions: bool
    """The seller obeys an order that `is_checked`. Since 0.6.0."""
    extends_path: bool
    """The seller puts an order's `programs` on the PATH. Since 0.6.0."""
    runs_images: bool
    """The seller obeys an order's `image` and `entry_point`. Since 0.6.0."""
    takes_steps: bool
    """The seller takes steps and signals, and obeys an order's `idle_s`. Since 0.6.0."""
    runs_systems: bool
    """The seller obeys an order's `system` and `account`, and takes their files. Since 0.7.0."""
    replaces_inputs: bool
    """A closed array takes further commands while it waits for other jobs. Since 0.7.0."""
    names_phases: bool
    """A `Progress` has the kind of its phase. Since 0.7.0."""
    heeds_named_edits: bool
    """The seller obeys a step's `named` paths. Since 0.7.0."""
    expects_files: bool
    """The seller takes an `Expect`. Since 0.7.0."""

    @classmethod
    def from_revision(cls, revision: int) -> Self:
        return cls(
            keeps_cache=revision >= _REVISION_OF_LASTING_PROJECTS,
            can_forget=revision >= _REVISION_OF_LASTING_PROJECTS,
            mounts_includes=revision >= _REVISION_OF_LASTING_PROJECTS,
            starts_in_subfolder=revision >= _REVISION_OF_LASTING_PROJECTS,
            installs_tools=revision >= _REVISION_OF_TOOLS,
            has_queue=revision >= _REVISION_OF_QUEUE,
            lends_idle_cores=revision >= _REVISION_OF_QUEUE,
            runs_arrays=revision >= _REVISION_OF_QUEUE,
            has_streams=revision >= _REVISION_OF_QUEUE,
            stores_offered_chunks=revision >= _REVISION_OF_QUEUE,
            explains_failures=revision >= _REVISION_OF_CHAINS,
            names_grants=revision >= _REVISION_OF_CHAINS,
            runs_chains=revision >= _REVISION_OF_CHAINS,
            states_conditions=revision >= _REVISION_OF_CHAINS,
            extends_path=revision >= _REVISION_OF_IMAGES,
            runs_images=revision >= _REVISION_OF_IMAGES,
            takes_steps=revision >= _REVISION_OF_IMAGES,
            runs_systems=revision >= _REVISION_OF_SYSTEMS,
            replaces_inputs=revision >= _REVISION_OF_SYSTEMS,
            names_phases=revision >= _REVISION_OF_SYSTEMS,
            heeds_named_edits=revision >= _REVISION_OF_SYSTEMS,
            expects_files=revision >= _REVISION_OF_SYSTEMS,
        )


class BuyerAbilities(msgspec.Struct, frozen=True, kw_only=True):
    """The abilities of a buyer's release. An `Order` carries its revision."""

    manages_outside_files: bool
    """The buyer fetches files from outside the project, and can clear a cache. Since 0.5.0."""
    renews_tab: bool
    """The buyer renews a tab that has lapsed while its command ran. Since 0.5.0."""
    opens_streams: bool
    """The buyer can open a shell or a port of a running command. Since 0.5.0."""
    declines_gpus: bool
    """The buyer sets an order's `gpus` to 0, unless it has told its user of a GPU. Since 0.5.0."""
    heeds_pauses: bool
    """The buyer takes the inputs of a paused array elsewhere. Since 0.6.0."""
    names_ended_programs: bool
    """The buyer tells its user of a single command's `ended_programs`. Since 0.6.0."""
    reads_remarks: bool
    """The buyer tells its user of a step's `remark`. Since 0.7.0."""

    @classmethod
    def from_revision(cls, revision: int) -> Self:
        return cls(
            manages_outside_files=revision >= _REVISION_OF_LASTING_PROJECTS,
            renews_tab=revision >= _REVISION_OF_QUEUE,
            opens_streams=revision >= _REVISION_OF_QUEUE,
            declines_gpus=revision >= _REVISION_OF_QUEUE,
            heeds_pauses=revision >= _REVISION_OF_CHAINS,
            names_ended_programs=revision >= _REVISION_OF_IMAGES,
            reads_remarks=revision >= _REVISION_OF_SYSTEMS,
        )
