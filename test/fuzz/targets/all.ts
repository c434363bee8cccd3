/** Every target of the fuzzer, by the name that `npm run fuzz` takes. */
import type { Target } from "../target.ts";
import { api, requests } from "./api.ts";
import { bundle, compression, ext4, tar } from "./archives.ts";
import { backup } from "./backups.ts";
import { dockerfile, patterns } from "./builds.ts";
import { cubesandbox } from "./cubesandbox.ts";
import { agent, drivers } from "./guests.ts";
import { connect, headers, multipart, tokens } from "./http.ts";
import { certificates, manifests } from "./images.ts";
import { frames, rows, wire } from "./members.ts";
import { folders } from "./folders.ts";
import { proxy } from "./proxy.ts";
import { kernel } from "./kernel.ts";
import { nbd } from "./nbd.ts";
import { packages } from "./packages.ts";
import { packets } from "./packets.ts";
import { page } from "./page.ts";
import { messages } from "./messages.ts";
import { configuration, values } from "./settings.ts";
import { sites } from "./sites.ts";
import { overlays, snapshots } from "./snapshots.ts";
import { logs, traces } from "./telemetry.ts";

export const TARGETS: Readonly<Record<string, Target>> = {
  tar,
  ext4,
  compression,
  bundle,
  manifests,
  certificates,
  packages,
  dockerfile,
  patterns,
  backup,
  frames,
  wire,
  messages,
  rows,
  agent,
  drivers,
  kernel,
  nbd,
  folders,
  packets,
  sites,
  proxy,
  api,
  page,
  requests,
  headers,
  tokens,
  multipart,
  connect,
  configuration,
  values,
  overlays,
  snapshots,
  cubesandbox,
  traces,
  logs,
};
