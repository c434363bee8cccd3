/** All operations of the model. */
import type { Operation } from "../operation.ts";
import { BACKUP_OPERATIONS } from "./backups.ts";
import { DROPPED_IMAGE_OPERATIONS } from "./dropped-images.ts";
import { FILE_OPERATIONS } from "./files.ts";
import { LEASE_OPERATIONS } from "./leases.ts";
import { MAINTENANCE_OPERATIONS } from "./maintenance.ts";
import { NETWORK_OPERATIONS } from "./networks.ts";
import { NODE_OPERATIONS } from "./nodes.ts";
import { PROJECT_OPERATIONS } from "./projects.ts";
import { SANDBOX_OPERATIONS } from "./sandboxes.ts";
import { SECRET_OPERATIONS } from "./secrets.ts";
import { SNAPSHOT_OPERATIONS } from "./snapshots.ts";
import { SPACE_OPERATIONS } from "./space.ts";
import { START_OPERATIONS } from "./starts.ts";
import { TAG_OPERATIONS } from "./tags.ts";
import { BUILD_OPERATIONS } from "./template-builds.ts";
import { TEMPLATE_OPERATIONS } from "./templates.ts";
import { UPLOAD_OPERATIONS } from "./uploads.ts";
import { VOLUME_OPERATIONS } from "./volumes.ts";
import { WEBHOOK_OPERATIONS } from "./webhooks.ts";

/** By the name of their file. */
export const GROUPS: Readonly<Record<string, readonly Operation[]>> = {
  backups: BACKUP_OPERATIONS,
  "dropped-images": DROPPED_IMAGE_OPERATIONS,
  files: FILE_OPERATIONS,
  leases: LEASE_OPERATIONS,
  maintenance: MAINTENANCE_OPERATIONS,
  networks: NETWORK_OPERATIONS,
  nodes: NODE_OPERATIONS,
  projects: PROJECT_OPERATIONS,
  sandboxes: SANDBOX_OPERATIONS,
  secrets: SECRET_OPERATIONS,
  snapshots: SNAPSHOT_OPERATIONS,
  space: SPACE_OPERATIONS,
  starts: START_OPERATIONS,
  tags: TAG_OPERATIONS,
  "template-builds": BUILD_OPERATIONS,
  templates: TEMPLATE_OPERATIONS,
  uploads: UPLOAD_OPERATIONS,
  volumes: VOLUME_OPERATIONS,
  webhooks: WEBHOOK_OPERATIONS,
};

export const OPERATIONS: readonly Operation[] = Object.values(GROUPS).flat();

export const MODELLED_ROUTES: readonly string[] = [
  ...new Set(OPERATIONS.flatMap(({ routes, alsoSends = [] }) => [...routes, ...alsoSends])),
];
