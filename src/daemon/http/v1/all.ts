/** Lists every route of the API, in matching order. */
import type { Route } from "../kit/route.ts";
import { folderRoutes } from "./folders.ts";
import { secretRoutes } from "./secrets.ts";
import { networkRoutes } from "./networks.ts";
import { logRoutes } from "./sandbox-log.ts";
import { accessRoutes } from "./tokens.ts";
import { artifactRoutes } from "./artifacts.ts";
import { auditRoutes } from "./audit.ts";
import { backupRoutes } from "./backups.ts";
import { bucketRoutes } from "./bucket.ts";
import { bundleRoutes } from "./bundles.ts";
import { clusterRoutes } from "./cluster.ts";
import { compatRoutes } from "./compat.ts";
import { debugRoute, doctorRoute } from "./diagnosis.ts";
import { eventRoutes } from "./events.ts";
import { gcRoutes } from "./gc.ts";
import { healthRoutes, documentRoute } from "./health.ts";
import { historyRoutes } from "./history.ts";
import { imageRoutes } from "./images.ts";
import { jobRoutes } from "./jobs.ts";
import { moveRoutes } from "./moves.ts";
import { nodeRoutes } from "./nodes.ts";
import { mainCommandRoutes } from "./main-command.ts";
import { tunnelRoutes } from "./tunnel.ts";
import { fileRoutes } from "./files.ts";
import { processRoutes } from "./processes.ts";
import { projectRoutes } from "./projects.ts";
import { resolveRoute } from "./resolve.ts";
import { runtimeRefRoutes } from "./runtime-refs.ts";
import { retentionRoutes } from "./retention.ts";
import { snapshotRoutes } from "./snapshots.ts";
import { sandboxBatchRoutes } from "./sandbox-batches.ts";
import { sandboxConfigRoutes } from "./sandbox-configs.ts";
import { sandboxRoutes } from "./sandboxes.ts";
import { storageRoutes } from "./storage.ts";
import { tagRoutes } from "./tags.ts";
import { templateRoutes } from "./templates.ts";
import { uploadRoutes } from "./uploads.ts";
import { usageRoutes } from "./usage.ts";
import { volumeRoutes } from "./volumes.ts";
import { webhookRoutes } from "./webhooks.ts";
import { projectSuspensionRoutes } from "./project-suspensions.ts";

export const ROUTES: readonly Route[] = [
  ...templateRoutes,
  ...uploadRoutes,
  ...imageRoutes,
  ...tagRoutes,
  ...jobRoutes,
  ...artifactRoutes,
  ...bundleRoutes,
  ...backupRoutes,
  ...bucketRoutes,
  ...gcRoutes,
  ...retentionRoutes,
  ...compatRoutes,
  resolveRoute,
  ...sandboxRoutes,
  ...sandboxBatchRoutes,
  ...processRoutes,
  ...fileRoutes,
  ...mainCommandRoutes,
  ...sandboxConfigRoutes,
  ...tunnelRoutes,
  ...logRoutes,
  ...volumeRoutes,
  ...networkRoutes,
  ...secretRoutes,
  ...folderRoutes,
  ...moveRoutes,
  ...runtimeRefRoutes,
  ...snapshotRoutes,
  ...nodeRoutes,
  ...historyRoutes,
  ...storageRoutes,
  ...clusterRoutes,
  ...accessRoutes,
  ...projectRoutes,
  ...projectSuspensionRoutes,
  ...usageRoutes,
  ...auditRoutes,
  ...eventRoutes,
  ...webhookRoutes,
  ...healthRoutes,
  doctorRoute,
  debugRoute,
  documentRoute,
];
