/** The service for volumes as the API has it: in front of the choice of a node, moves and absent nodes. */
import type { VolumeService } from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { Durability } from "../../ownership/copies/durability.ts";
import { toOrder, type Moves } from "../../ownership/moves/moves.ts";
import type { Records } from "../../records/records.ts";
import { placeVolume } from "../../scheduler/place-volume.ts";
import type { SchedulerRpc } from "../../scheduler/scheduler-rpc.ts";
import type { NodeVolumes } from "../../volumes/volume-service.ts";

interface PlacedDeps extends NodeDeps<"records" | "nodes"> {
  readonly volumeService: NodeVolumes;
  readonly createOn: SchedulerRpc["createVolume"];
  readonly moves: Pick<Moves, "moveVolume">;
  readonly durability: Pick<Durability, "absentDeletions" | "lostVolumes">;
  readonly formation: { assertTakesChanges(records: Records): void };
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

export function createPlacedVolumes(deps: PlacedDeps): VolumeService {
  const { nodes, volumeService, createOn, moves, durability, refuseWhenDraining } = deps;
  const { absentDeletions } = durability;
  return {
    ...volumeService,
    delete(name, context, options) {
      const absent = absentDeletions.findVolume(name);
      return absent
        ? absentDeletions.deleteVolume(absent, options)
        : volumeService.delete(name, context, options);
    },
    recover: (name, request) => durability.lostVolumes.recover(volumeService, name, request),
    move: (name, request, context) => moves.moveVolume(name, toOrder(request, context)),
    async create(request, context) {
      refuseWhenDraining();
      // The cluster may have a volume of that name.
      deps.formation.assertTakesChanges(deps.records);
      return placeVolume(
        { nodes, find: (name) => volumeService.find(name), createOn },
        request,
        context,
      );
    },
  };
}
