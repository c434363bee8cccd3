// Reports the figures by which operators compare sandbox products, for this host. They are those of
// `doctor --sandboxes`, with more repetitions.
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { guestDir } from "../lib/tools.mjs";
import { CLI_ENVIRONMENT, root } from "./daemon-process.mjs";

export function measureHost() {
  const args = [join(root, "dist/daemon/main.js"), "doctor", "--sandboxes", "--runs", "7"];
  const env = { ...CLI_ENVIRONMENT, TEMPLATECENTER_GUEST_DIR: guestDir };
  if (spawnSync(process.execPath, args, { env, stdio: "inherit" }).status !== 0) process.exit(1);
  // The figures have no targets.
  return [];
}
