/**
 * 0.3.0 refuses a stored build with an unknown field, so a job keeps the UDP ports of its image among
 * the digests of images, where that release takes any key.
 */
import type { BuildTemplateRequest } from "./build-steps.ts";

const KEY = "exposed UDP ports";

type Build = Pick<BuildTemplateRequest, "image_changes" | "image_digests">;

export function packUdpPorts<T extends Build>(build: T): T {
  const { exposed_udp_ports: ports, ...image_changes } = build.image_changes ?? {};
  if (ports === undefined) return build;
  const image_digests = { ...build.image_digests, [KEY]: JSON.stringify(ports) };
  return { ...build, image_changes, image_digests };
}

export function unpackUdpPorts<T extends Build>(build: T): T {
  const { [KEY]: packed, ...image_digests } = build.image_digests ?? {};
  if (packed === undefined) return build;
  const exposed_udp_ports = JSON.parse(packed) as number[];
  return { ...build, image_digests, image_changes: { ...build.image_changes, exposed_udp_ports } };
}
