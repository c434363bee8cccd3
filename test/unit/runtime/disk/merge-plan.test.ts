import { expect, test } from "vitest";
import type { LayerUse } from "../../../../src/runtime/disk/layer-use.ts";
import {
  MAX_LAYERS,
  MAX_LAYERS_WITH_SHARED,
  isWorthTrimming,
  planMerge,
  type PlanOptions,
} from "../../../../src/runtime/disk/merge-plan.ts";
const MIB = 1_048_576;
const layer = (mib: number, visible = mib, isShared = false): LayerUse => ({
  dataBytes: mib * MIB,
  visibleBytes: visible * MIB,
  isShared,
});

/** Makes all merges that are due. @returns the MiB that they copy */
function mergeAll(layers: LayerUse[], options?: PlanOptions): number {
  let copied = 0;
  for (let plan; (plan = planMerge(layers, options));) {
    layers.splice(plan.start, plan.end - plan.start, layer(plan.bytes / MIB));
    copied += plan.bytes / MIB;
  }
  return copied;
}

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
      copied += mergeAll(layers);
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

test.each([
  [layer(100, 70), "usual"],
  [layer(100, 90), "raised"],
  [layer(1_000, 990), "full"],
  [layer(4, 3), "full"],
  [layer(4, 3.5), undefined],
  [layer(100, 0, true), undefined],
])("the layer %o is trimmed from the effort %s on", (use, effort) => {
  const efforts = ["none", "usual", "raised", "full"] as const;
  expect(efforts.find((one) => isWorthTrimming(use, one))).toBe(effort);
});

test("a merge that lacks space leaves the smaller ones to keep the chain short", () => {
  const large = layer(340, 240);
  const layers = [large];
  for (let save = 0; save < 145; save++) {
    layers.unshift(layer(0.2));
    mergeAll(layers, { maxBytes: 100 * MIB });
    expect(layers.length).toBeLessThanOrEqual(MAX_LAYERS);
  }
  expect(layers.at(-1)).toBe(large);
  expect(planMerge(layers)).toMatchObject({ freesSpace: true, bytes: 240 * MIB });
});

test.each([3, MAX_LAYERS])("no merge copies the %i large layers of a snapshot", (count) => {
  const shared = Array.from({ length: count }, () => layer(60, 60, true));
  const layers = [...shared];
  for (let save = 0; save < 200; save++) {
    layers.unshift(layer(8));
    mergeAll(layers);
    expect(layers.length).toBeLessThanOrEqual(count + MAX_LAYERS);
  }
  expect(layers.slice(-count)).toEqual(shared);
});

test("a chain whose every layer is in a snapshot stays bounded", () => {
  let layers: LayerUse[] = [];
  for (let save = 0; save < 100; save++) {
    layers = [layer(10), ...layers].map((one) => ({ ...one, isShared: true }));
    expect(mergeAll(layers) > 0).toBe(save >= MAX_LAYERS_WITH_SHARED);
    expect(layers.length).toBeLessThanOrEqual(MAX_LAYERS_WITH_SHARED);
  }
});
