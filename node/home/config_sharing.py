"""Defines the section [sharing] of config.toml: when, and for whom, this machine runs work."""

from typing import Annotated, Literal

from node.home.config_section import Meta, Section

LIST_ENTRIES_MAX = 1_024
"""The most entries in each list of this section."""
_TIME_OF_DAY_PATTERN = "([01][0-9]|2[0-3]):[0-5][0-9]"
_Accounts = tuple[Annotated[str, Meta(max_length=64)], ...]
FOLDER_NAME = r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}"
GRANT_KEYS = ("free", "network", "gpu", "index")


class SharingConfig(Section, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """When and for whom this machine works. `econode share` changes it on the running node."""

    priority: Annotated[
        Literal["normal", "idle"],
        Meta(
            description="idle: runs get only the processor and disk time that other programs leave,"
            " and together at most memory_bytes of [agent], or half of the memory. Homes made by"
            " `up` and `join` start with idle."
        ),
    ] = "normal"
    functions: Annotated[
        bool,
        Meta(
            description="Offer the [[capability]] native, if this file has one. `econode share off`"
            " sets false, so that its buyers and prices are kept."
        ),
    ] = True
    commands: Annotated[
        Literal["ask", "on", "off"],
        Meta(
            description="Whether those who may run functions here may also run commands, by"
            " `econode exec`. ask: not until you agree, by `econode share --commands`."
        ),
    ] = "ask"
    paused: Annotated[bool, Meta(description="Sell nothing to others for now.")] = False
    resume_at: Annotated[
        int,
        Meta(
            ge=0,
            le=1 << 36,
            description="When the pause ends by itself, in seconds since 1970. 0: never.",
        ),
    ] = 0
    hours: Annotated[
        str,
        Meta(
            pattern=rf"^\Z|^{_TIME_OF_DAY_PATTERN}-{_TIME_OF_DAY_PATTERN}\Z",
            description='Sell only in these hours of local time, such as "22:00-07:00". Empty:'
            " always.",
        ),
    ] = ""
    on_battery: Annotated[
        bool, Meta(description="Sell also while this machine runs on its battery.")
    ] = True
    blocked: Annotated[
        _Accounts,
        Meta(max_length=LIST_ENTRIES_MAX, description="PeerIds of accounts that are sold nothing."),
    ] = ()
    blocked_with_invited: Annotated[
        _Accounts,
        Meta(
            max_length=LIST_ENTRIES_MAX,
            description="PeerIds of accounts that are sold nothing, nor are those whom they"
            " brought into the network.",
        ),
    ] = ()
    avoided: Annotated[
        _Accounts,
        Meta(
            max_length=LIST_ENTRIES_MAX,
            description="PeerIds of sellers that get none of your work: no commands, functions,"
            " calls or tasks.",
        ),
    ] = ()
    trusted: Annotated[
        _Accounts,
        Meta(
            max_length=LIST_ENTRIES_MAX,
            description="PeerIds of sellers whose pickles you load,"
            " and who may change any file of a project.",
        ),
    ] = ()
    free: Annotated[
        _Accounts,
        Meta(
            max_length=LIST_ENTRIES_MAX,
            description="PeerIds of accounts that pay nothing for functions and commands.",
        ),
    ] = ()
    network: Annotated[
        _Accounts,
        Meta(
            max_length=LIST_ENTRIES_MAX,
            description="PeerIds of accounts whose containers may reach the public internet.",
        ),
    ] = ()
    gpu: Annotated[
        _Accounts,
        Meta(
            max_length=LIST_ENTRIES_MAX,
            description="PeerIds of accounts whose containers may use this machine's GPUs.",
        ),
    ] = ()
    price_floor: Annotated[
        float,
        Meta(
            ge=0,
            le=1_000_000,
            description="The credits that an idle machine bids for a command's second on one core."
            " 0: [agent] price_per_run_second.",
        ),
    ] = 0.0
    price_ceiling: Annotated[
        float,
        Meta(
            ge=0,
            le=1_000_000,
            description="The same with a long queue. 0: twice price_per_run_second if that is 0.1,"
            " and else just that price.",
        ),
    ] = 0.0
    gpus_shared: Annotated[
        bool,
        Meta(description="Let commands without --gpus use all GPUs together, and reserve none."),
    ] = False
    index: Annotated[
        _Accounts,
        Meta(
            max_length=LIST_ENTRIES_MAX,
            description="PeerIds of accounts whose packages are fetched with this machine's"
            " credentials. They can copy any package of your private indexes.",
        ),
    ] = ()
    index_for_all: Annotated[
        bool,
        Meta(
            description="Fetch every buyer's packages with this machine's credentials. Set it if"
            " your mirror needs them, and none of your indexes holds a private package."
        ),
    ] = False
    conda_channels: Annotated[
        tuple[Annotated[str, Meta(pattern=r"^[a-z0-9][a-z0-9_-]{0,63}$")], ...],
        Meta(
            max_length=LIST_ENTRIES_MAX,
            description="Names of conda channels, such as bioconda, from which buyers' packages may"
            " come besides conda-forge. A change needs a restart.",
        ),
    ] = ()
    folders: Annotated[
        tuple[Annotated[str, Meta(pattern=rf"^\w+:{FOLDER_NAME}=/", max_length=4_096)], ...],
        Meta(
            max_length=LIST_ENTRIES_MAX,
            description="Each is PEERID:NAME=FOLDER. That account can read the folder at"
            " /shared/NAME.",
        ),
    ] = ()

    def list_folders(self, peer: str) -> dict[str, str]:
        """The folders that an account may read, by name."""
        granted = (
            grant.partition(":")[2] for grant in self.folders if grant.startswith(f"{peer}:")
        )
        return dict(grant.split("=", 1) for grant in granted)
