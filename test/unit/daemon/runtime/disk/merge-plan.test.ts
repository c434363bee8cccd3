import { expect, test } from "vitest";
import {
  MAX_LAYERS,
  planMerge,
  type LayerUse,
} from "../../../../../src/daemon/runtime/disk/merge-plan.ts";
const MIB = 1_048_576;
const layer = (mib: number, visible = mib, isShared = false): LayerUse => ({
  dataBytes: mib * MIB,
  visibleBytes: visible * MIB,
  isShared,
});

test.each<[string, (save: number) => number]>([
  ["equal", () => 1],
  ["growing", (save) => 1 + save / 50],
  ["mixed", (save) => (save % 7 === 0 ? 30 : 1)],
])(
  "1,000 %s saves leave a short chain, copy each byte a few times, and never the large layer",
  (_, sizeOf) => {
    const large = layer(100_000);
    const layers = [large];
    let [saved, copied] = [0, 0];
    for (let save = 0; save < 1_000; save++) {
      layers.unshift(layer(sizeOf(save)));
      saved += sizeOf(save);
      for (let plan; (plan = planMerge(layers));) {
        layers.splice(plan.start, plan.end - plan.start, layer(plan.bytes / MIB));
        copied += plan.bytes / MIB;
      }
      expect(layers.length).toBeLessThanOrEqual(MAX_LAYERS);
    }
    expect(copied / saved).toBeLessThan(8);
    expect(layers.at(-1)).toBe(large);
  },
);

test.each([
  [layer(100, 80), false],
  [layer(100, 70), true],
  [layer(100, 30, true), false],
  [layer(100, 20, true), true],
  [layer(4, 0), false],
])("the layer %o is rewritten for its hidden data: %s", (below, isRewritten) => {
  expect(planMerge([layer(1), below])?.freesSpace === true).toBe(isRewritten);
});
