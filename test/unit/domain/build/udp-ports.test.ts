import { expect, test } from "vitest";
import { packUdpPorts, parseStoredBuild } from "../../../../src/domain/index.ts";

test("a stored build keeps its UDP ports without a field that 0.3.0 refuses", () => {
  const request = {
    stages: [{ image: "box", steps: [] }],
    image_digests: { box: `sha256:${"0".repeat(64)}` },
    image_changes: { exposed_ports: [80], exposed_udp_ports: [53] },
  };
  const build = packUdpPorts(request);
  expect(build.image_changes).toEqual({ exposed_ports: [80] });
  expect(parseStoredBuild({ build })).toEqual(request);
});
