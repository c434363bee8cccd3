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
import type { BaseState } from "./state.ts";

/** Undefined on a host without a chunk store. Call it before chunks are first collected. */
export function createConversions(
  state: BaseState,
  { packed: builder }: RootfsBuilder,
  reserveSpace: PackedConversionDeps["reserveSpace"],
) {
  const { clock, nodeId, queues, catalog, records, store, transport, members, isUp } = state;
  const log = state.log.child({ module: "layers" });
  const { packed } = store;
  if (packed === undefined || builder === undefined) return undefined;
  const states = new FileLayerStates({ clock, store, packed });
  const running = new RunningConversions(clock);
  const exchange = new LayerExchange({
    log,
    clock,
    transport,
    members,
    isUp,
    packed,
    states,
    running,
    offers: state.cluster.swarm,
  });
  return {
    conversions: new PackedConversions({
      log,
      clock,
      nodeId,
      packed,
      states,
      running,
      exchange,
      builder,
      reserveSpace,
    }),
    followStates: () =>
      startFollowingStates({ nodeId, queues, catalog, records, store, states, exchange }),
  };
}
