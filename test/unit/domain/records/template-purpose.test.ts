import { expect, test } from "vitest";
import { readPurpose, toPurposeLabels, withoutSourceName } from "../../../../src/domain/index.ts";

const converted = { purpose: "image", image: { key: "k", digest: "d" } };
const unnamed = { purpose: "image", image: { digest: "d" } };

test.each([
  [{ "templatecenter.run": "k", "templatecenter.run.digest": "d" }, converted],
  [{ "templatecenter.run.digest": "" }, { purpose: "image", image: {} }],
  [
    { "templatecenter.run.digest": "", "templatecenter.volume-files": "true" },
    { purpose: "empty" },
  ],
  [{}, {}],
])("the labels %j of 0.3.0 are read and written", (labels, fields) => {
  expect(readPurpose({ labels })).toEqual(fields);
  expect(toPurposeLabels(fields)).toEqual(labels);
  expect(readPurpose({ labels, origin_sandbox_id: "sb-1" })).toEqual({});
});

test("the fields hold when a user has replaced the labels", () => {
  expect(readPurpose({ ...converted, labels: { team: "a" } })).toEqual(converted);
});

test("each release sees that the other has removed an image's name", () => {
  const labels = toPurposeLabels(unnamed);
  expect(readPurpose({ ...converted, labels })).toEqual(unnamed);
  expect(withoutSourceName({ labels: toPurposeLabels(converted) })).toEqual({ ...unnamed, labels });
});
