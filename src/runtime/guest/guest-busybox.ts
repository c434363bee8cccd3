/** Reads the static busybox out of the installed initial root. */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { AppError, BUILTIN_IMAGE, isAppError } from "../../domain/index.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";
import { findCpioFile } from "./cpio.ts";
import { readGuestAssets } from "./guest-assets.ts";

/** @throws AppError guest_assets_missing; image_platform_missing for a foreign architecture */
export async function readGuestBusybox(guestDir: string, architecture: string): Promise<Buffer> {
  const assets = await readGuestAssets(guestDir, architecture).catch((error: unknown) => {
    if (!isAppError(error, "guest_assets_missing")) throw error;
    const code = architecture === HOST_ARCHITECTURE ? error.code : "image_platform_missing";
    throw new AppError(code, `${BUILTIN_IMAGE} is made from the guest's files: ${error.message}`);
  });
  const archive = await readFile(assets.initramfs);
  const { sha256 } = assets.record.files["initramfs.cpio"];
  const isIntact = createHash("sha256").update(archive).digest("hex") === sha256;
  const busybox = isIntact ? findCpioFile(archive, "bin/busybox") : undefined;
  if (busybox !== undefined) return busybox;
  const text = `${assets.initramfs} is damaged; run: ${assets.installCommand}`;
  throw new AppError("guest_assets_missing", text);
}
