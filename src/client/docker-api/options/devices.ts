/** `--device`. A container has the devices of its own kernel, and none of the host. */
import { z } from "zod";

/** Every guest has these devices, which stand for no hardware. */
const GUEST_DEVICES = ["/dev/net/tun", "/dev/fuse"];

export const deviceSchema = z.object({
  PathOnHost: z.string(),
  PathInContainer: z.string().default(""),
  CgroupPermissions: z.string().default("rwm"),
});

/** Describes the first device that a container cannot have. */
export function findRefusedDevice(
  devices: readonly z.infer<typeof deviceSchema>[] = [],
): string | undefined {
  for (const { PathOnHost: path, PathInContainer: target } of devices) {
    if (!GUEST_DEVICES.includes(path)) return `the host's device ${path} (option Devices)`;
    if (target !== "" && target !== path) return `the device ${path} at another path`;
  }
  return undefined;
}
