import { expect, test, vi } from "vitest";
import {
  ImageDrops,
  type ImageDropDeps,
} from "../../../../../src/daemon/control/artifacts/image-drops.ts";

test("a member of 0.4.0 holds back the search for images to drop only while it is up", () => {
  const member = { healthy: true, features: ["handovers"] };
  const list = vi.fn(() => []);
  const deps = { nodes: { all: () => [member] }, store: { packed: { list } } };
  const drops = new ImageDrops(deps as unknown as ImageDropDeps);
  drops.list();
  expect(list).not.toHaveBeenCalled();
  member.healthy = false;
  drops.list();
  expect(list).toHaveBeenCalled();
});
