/**
 * Volumes with `-o o=bind`, which are names for folders of this machine. The cluster keeps the name
 * and the signed options, and a container gets an ordinary bind.
 */
import { z } from "zod";
import { VOLUME_BYTES, type VolumeInfo, standsForHostFolder } from "../../../domain/index.ts";
import { unsupported } from "../options/container-config.ts";
import type { ContainerMount } from "../options/container-mounts.ts";
import { OWNER } from "./containers.ts";
import { DockerError } from "../protocol/errors.ts";
import type { Signatures } from "./signatures.ts";

type Volume = Pick<VolumeInfo, "name" | "owner" | "labels" | "client_data">;

const optionsSchema = z.strictObject({
  // The kernel ignores the type of a bind.
  type: z.string().optional(),
  o: z.string().regex(/^(r[ow],)?r?bind(,r[ow])?$/),
  device: z.string().startsWith("/"),
});
const dataSchema = z.object({ options: optionsSchema, signature: z.string() });

/** Its owner names the machine, so a volume that has lost its `client_data` is no plain volume. */
export const isBindVolume = (volume: Volume): boolean =>
  standsForHostFolder(volume) || readBindData(volume) !== undefined;

/** Others can write this data, so only `toBind` may act on it. */
export function readBindData({ client_data = "null" }: Volume) {
  try {
    return dataSchema.parse(JSON.parse(client_data));
  } catch {
    return undefined;
  }
}

/** Returns fields of the request that creates the volume. @throws DockerError */
export function toBindVolumeFields(signatures: Signatures, name: string, given: object) {
  const { data: options } = optionsSchema.safeParse(given);
  if (options === undefined)
    throw unsupported("a volume with other options than type=none, o=bind and device=/FOLDER");
  return {
    owner: { ...OWNER, id: signatures.origin.host },
    size_bytes: VOLUME_BYTES.min,
    client_data: JSON.stringify({ options, signature: signatures.signVolume(name, options) }),
  };
}

/** @throws DockerError unless this user has created the volume on this machine */
export function toBind(
  signatures: Signatures,
  volume: Volume,
  { path, read_only, subpath }: ContainerMount,
): ContainerMount {
  const { name } = volume;
  const { options, signature } = readBindData(volume) ?? {};
  if (options === undefined || signature !== signatures.signVolume(name, options)) {
    throw new DockerError(
      403,
      `the volume ${name} stands for a folder of another user or machine, or its options are unavailable: remove the volume, and create it here`,
    );
  }
  if (subpath !== undefined)
    throw unsupported(
      `a subpath of the volume ${name}, which is a bind (bind the subfolder instead),`,
    );
  const isReadOnly = read_only === true || options.o.split(",").includes("ro");
  return { name: options.device, path, read_only: isReadOnly, bind: "existing", volume: name };
}
