/** Messages that are nothing but JSON and a schema: of members, terminals and token servers. */
import { bundleProtocol } from "../../../src/daemon/control/bundles/relay.ts";
import { sandboxExportProtocol } from "../../../src/daemon/control/backups/sandbox-exports.ts";
import { volumeExportProtocol } from "../../../src/daemon/control/backups/volume-exports.ts";
import { auditProtocol } from "../../../src/daemon/control/access/audit-trail.ts";
import { storageProtocol } from "../../../src/daemon/control/disk/disk-rpc.ts";
import { jobProtocol } from "../../../src/daemon/control/jobs/job-rpc.ts";
import { folderVolumeProtocol } from "../../../src/daemon/control/lifecycle/folder-volumes/container-volumes.ts";
import { volumeCleanupProtocol } from "../../../src/daemon/control/mounts/volume-cleanup.ts";
import { refProtocol } from "../../../src/daemon/control/refs/ref-rpc.ts";
import { compatProtocol } from "../../../src/daemon/control/replicas/compat.ts";
import { forwardProtocol } from "../../../src/daemon/control/rpc/forwarding.ts";
import type { RpcMethods, RpcProtocol } from "../../../src/daemon/control/rpc/protocol.ts";
import { sandboxProtocol } from "../../../src/daemon/control/sandboxes/cluster/sandbox-rpc.ts";
import { secretUserProtocol } from "../../../src/daemon/control/secrets/secret-users.ts";
import { webhookProtocol } from "../../../src/daemon/control/webhooks/progress.ts";
import * as terminal from "../../../src/daemon/http/page/terminal-socket.ts";
import * as registry from "../../../src/images/source/auth.ts";
import * as lanes from "../../../src/gossip/channels/connection-pool.ts";
import * as relays from "../../../src/gossip/libp2p/relays.ts";
import * as admission from "../../../src/gossip/members/admission.ts";
import * as hello from "../../../src/gossip/members/hello.ts";
import * as liveness from "../../../src/gossip/members/liveness.ts";
import { schemasIn } from "../examples.ts";
import { mapValues, type Target } from "../target.ts";
import { jsonMessage } from "./members.ts";

const PROTOCOLS = [
  auditProtocol,
  bundleProtocol,
  compatProtocol,
  folderVolumeProtocol,
  forwardProtocol,
  jobProtocol,
  refProtocol,
  sandboxExportProtocol,
  sandboxProtocol,
  secretUserProtocol,
  storageProtocol,
  volumeCleanupProtocol,
  volumeExportProtocol,
  webhookProtocol,
];

const MODULES = {
  terminal,
  registry,
  dataChannels: lanes,
  admission,
  hello,
  liveness,
  relays,
};

const rpcSchemas = ({ id, methods, requestSchema }: RpcProtocol<RpcMethods>) => [
  [`${id} request`, requestSchema] as const,
  ...Object.entries(methods).flatMap(([name, { response }]) =>
    // The response to `open` is a bundle's manifest, which has a target of its own.
    response === "bytes" || name === "open" ? [] : [[`${id} ${name} response`, response] as const],
  ),
];

export const messages: Target = () => {
  const schemas = Object.entries(MODULES).flatMap(([topic, module]) =>
    Object.entries(schemasIn(module)).map(
      ([name, schema]) => [`${topic} ${name}`, schema] as const,
    ),
  );
  return mapValues(Object.fromEntries([...PROTOCOLS.flatMap(rpcSchemas), ...schemas]), jsonMessage);
};
