// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {Actors} from "./Actors.sol";
import {Forgeries} from "./Forgeries.t.sol";
import {Invariants} from "./Invariants.t.sol";
import {Market} from "./Quorum.sol";
import {Readers} from "./Readers.t.sol";

// What holds for a consortium's own contract has to hold for a region, too.

contract RegionActors is Actors {
    function begin(bytes memory parameters) internal override returns (Market) {
        return beginRegion(parameters);
    }
}

contract RegionInvariants is Invariants {
    function actors() internal override returns (Actors) {
        return new RegionActors();
    }
}

contract RegionForgeries is Forgeries {
    function begin(bytes memory parameters) internal override returns (Market) {
        return beginRegion(parameters);
    }
}

contract RegionReaders is Readers {
    function begin(bytes memory parameters) internal override returns (Market) {
        return beginRegion(parameters);
    }
}
