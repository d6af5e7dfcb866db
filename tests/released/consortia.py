"""The stored consortia: run folders of `edgora up` after a few tasks, with their UE's key, journal and a proof."""

import tarfile
from pathlib import Path
from typing import NamedTuple


class Stored(NamedTuple):
    """What the release that made the folder said of it."""

    release: str
    version: int
    genesis_id: str
    height: int
    ue: str
    tasks: int
    balance: int
    spent: int
    earned: list[int]
    later_lanes: tuple[int, ...] = ()
    """The next number in each lane after the first, for which `tasks` has it."""
    options: tuple[str, ...] = ()
    """What each `edgora up` must repeat, because it tells this consortium from the default one."""

    def unpack(self, home: Path) -> Path:
        """Return the run folder. The UE's files are beside it."""
        with tarfile.open(Path(__file__).with_name(f"consortium_{self.release}.tar.xz")) as archive:
            archive.extractall(home)
        return home / "run"


FIRST = Stored(
    release="398c6e2",
    version=1,
    genesis_id="0x4484f13221c9616a8232b5374098f8ab848f0b5b652fcf058a2d5660ffda648f",
    height=144,
    ue="0x4a95f3a151a352c7cd03c395aa80fe845516023b",
    tasks=6,
    balance=31_793_520_000,
    spent=26_530_320_000,
    earned=[2_653_032_000, 0, 0, 23_877_288_000],
)
SECOND = Stored(
    release="600788a8",
    version=2,
    genesis_id="0xdf39777b19c4a01731adef90cadb4164dab5fddb1283402cd8850c4ce544dd0f",
    height=77,
    ue="0x4f7da2e045f2150193a21a02ee607976d0ad0dae",
    tasks=2,
    balance=2_784_634_000,
    spent=683_366_000,
    earned=[68_336_600, 0, 0, 615_029_400],
)
THIRD = Stored(
    release="8239cc09",
    version=3,
    genesis_id="0xe8c3b5317819b44de91189c5342c412c77ce52a5d18360a6102dcce1dbe794cf",
    height=85,
    ue="0x3d062698e41504f233aa2d9c3c6dfb213281defe",
    tasks=6,
    balance=736_737_454_000,
    spent=5_426_000,
    earned=[388_900, 1_537_000, 0, 3_500_100],
)
"""Its servers sell their processors and audit every other task. It ran four kernels and two programs, one of each verified."""
FOURTH = Stored(
    release="8e880e7b",
    version=4,
    genesis_id="0x3685b1ab4b4ac7c9d51f4e5002a27beab1398322fc8a6233aa2cb76e9870eb3d",
    height=107,
    ue="0xd875d6061e2d48777674572418f2b6cb96b7c789",
    tasks=6,
    balance=3_254_771_634_082_000,
    spent=6_088_958_000,
    earned=[3_388_842_500, 1_506_333_000, 0, 1_193_782_500],
)
"""It audits every other task. It ran a kernel, two functions of which one was verified, and a channel that its user audited."""
FIFTH = Stored(
    release="adb6d4e1",
    version=5,
    genesis_id="0x196a8853b1ad49418218ac54b4a7fde5017bee2737890541d150eeab9352db9e",
    height=117,
    ue="0x6c9bca234dc4c7dec5a6b900e4e2d13ca0cf1e07",
    tasks=6,
    balance=2_403_950_523_271_000,
    spent=208_929_000,
    earned=[35_298_400, 28_846_700, 0, 144_783_900],
)
"""It audits every other task. It ran a kernel, three programs of which one was verified, a shared task and a channel."""
SIXTH = Stored(
    release="74022987",
    version=6,
    genesis_id="0x1fa6976de2026ffb1ec83e079805580d738b595f0aaa8f2d1c25b221a70db3fe",
    height=173,
    ue="0x24d6d16ad2bab2c7aba6c51f9ea443efdb3424f5",
    tasks=10,
    balance=99_999_459_975_728_000,
    spent=540_024_272_000,
    earned=[162_009_684_900, 418_500_081_000, 135_000_071_000, 202_514_507_100],
)
"""It audits every other task. It ran a verified program, a shared task, a channel, and twelve long tasks of two accounts,
of which six waited for their turns. Server 4 is a seller that ran four of them. Its home `seller` is beside the run folder.
"""
SEVENTH = Stored(
    release="94eb407c",
    version=7,
    genesis_id="0x731114f8976af798c94212d2c8f12bf12238e236adb0ec1d49b3ec9f6454245b",
    height=157,
    ue="0x1a7cd7cf65506bc4e368255675c01cdd9bea35c2",
    tasks=7,
    balance=99_999_999_951_874_000,
    spent=48_126_000,
    earned=[19_216_400, 17_000, 0, 28_877_300],
    later_lanes=(1,),
    options=("--set=consortium.sellers=approved",),
)
"""It audits every other task. It ran a verified program, a shared task, a channel, and a task for members only. Its
validators voted for a preferred policy, and for the wallet of server 4. That seller ran a task, hung, and came last.
"""
EIGHTH = Stored(
    release="f68a0def",
    version=8,
    genesis_id="0x29e3d4549e7046fee381d0bd4ee80f3ee0e6ff419a96a6ce0016d08fa8441fa0",
    height=87,
    ue="0x8d07fa17791b14f24387b718e6d42540a0e5cdda",
    tasks=6,
    balance=99_999_999_756_731_000,
    spent=243_269_000,
    earned=[67_546_800, 116_909_000, 214_200, 58_599_000],
)
"""It audits every other task. Under a preferred policy, it ran two kernels, a verified program, a map and a channel."""
NINTH = Stored(
    release="e13d645c",
    version=9,
    genesis_id="0xe0458703a1e756d6bca6b9acf57c3f4ddd42a0f9acd5cecabfe4cefbc8bf01eb",
    height=33,
    ue="0x55407e862cf91d7382dcee82490f6a6c51874298",
    tasks=5,
    balance=99_999_999_917_891_000,
    spent=82_109_000,
    earned=[51_430_800, 0, 17_000, 30_661_200],
)
"""It audits every other task. It ran a kernel, a verified program, a map and a channel."""
TENTH = Stored(
    release="c4e9f3b2",
    version=10,
    genesis_id="0x50ac9162c93b352bf42ade9803a3e5d47f7892cb3bc70c8b9b1777813ac715d1",
    height=55,
    ue="0xd80a1d4ebea74515b755c30f07ca53ec5c8f2f70",
    tasks=5,
    balance=3_439_364_118_308_000,
    spent=242_912_000,
    earned=[67_511_100, 17_000, 20_410_200, 154_973_700],
)
"""It audits every other task, and has snapshots. It ran a kernel, a verified program, a map and a channel."""
ELEVENTH = Stored(
    release="761fd3a18",
    version=11,
    genesis_id="0x79438c9ec33098364f10099d87fb8f4c5ee4ba6fd54440d21752aa7b0d4cc145",
    height=42,
    ue="0x330824436d4e8a8858c18cea5afd172c76bd4194",
    tasks=5,
    balance=3_466_889_215_710_000,
    spent=1_746_110_000,
    earned=[957_958_100, 0, 24_024_000, 764_127_900],
)
"""It audits every other task, and has snapshots. It ran a kernel, a program and a map, all checked, and a channel."""
STORED = (FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH, EIGHTH, NINTH, TENTH, ELEVENTH)
