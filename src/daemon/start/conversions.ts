/** The part of the composition root that lets conversions share the work on common layers. */
import type { RootfsBuilder } from "../../domain/index.ts";
import { FileLayerStates } from "../../storage/index.ts";
import { startFollowingStates } from "../control/artifacts/layers/follow-states.ts";
import { LayerExchange } from "../control/artifacts/layers/layer-exchange.ts";
import { RunningConversions } from "../control/artifacts/layers/running-conversions.ts";
import {
  PackedConversions,
  type PackedConversionDeps,
} from "../control/artifacts/packed-conversions.ts";
import { forModule } from "./deps.ts";
import type { BaseState } from "./state.ts";

/** Undefined on a host without a chunk store. Call it before chunks are first collected. */
export function createConversions(
  state: BaseState,
  { packed: builder }: RootfsBuilder,
  reserveSpace: PackedConversionDeps["reserveSpace"],
) {
  const { packed } = state.store;
  if (packed === undefined || builder === undefined) return undefined;
  const deps = {
    ...forModule(state, "layers"),
    packed,
    states: new FileLayerStates({ ...state, packed }),
    running: new RunningConversions(state.clock),
  };
  const exchange = new LayerExchange({ ...deps, offers: state.cluster.swarm });
  return {
    conversions: new PackedConversions({ ...deps, exchange, builder, reserveSpace }),
    followStates: () => startFollowingStates({ ...deps, exchange }),
  };
}
