/** Messages that are nothing but JSON and a schema: of members, terminals and token servers. */
import * as bundles from "../../../src/daemon/control/bundles/relay.ts";
import * as audit from "../../../src/daemon/control/access/audit-trail.ts";
import * as storage from "../../../src/daemon/control/disk/disk-rpc.ts";
import * as jobs from "../../../src/daemon/control/jobs/job-rpc.ts";
import * as refs from "../../../src/daemon/control/refs/ref-rpc.ts";
import * as compat from "../../../src/daemon/control/replicas/compat.ts";
import * as sandboxes from "../../../src/daemon/control/sandboxes/sandbox-rpc.ts";
import * as webhooks from "../../../src/daemon/control/webhooks/progress.ts";
import * as terminal from "../../../src/daemon/http/page/terminal-socket.ts";
import * as registry from "../../../src/daemon/images/source/auth.ts";
import * as lanes from "../../../src/gossip/channels/connection-pool.ts";
import * as admission from "../../../src/gossip/members/admission.ts";
import * as hello from "../../../src/gossip/members/hello.ts";
import * as liveness from "../../../src/gossip/members/liveness.ts";
import { schemasIn } from "../examples.ts";
import { mapValues, type Target } from "../target.ts";
import { jsonMessage } from "./members.ts";

const MODULES = {
  bundles,
  audit,
  storage,
  jobs,
  refs,
  compat,
  sandboxes,
  webhooks,
  terminal,
  registry,
  lanes,
  admission,
  hello,
  liveness,
};

export const questions: Target = () => {
  const schemas = Object.entries(MODULES).flatMap(([topic, module]) =>
    Object.entries(schemasIn(module)).map(
      ([name, schema]) => [`${topic} ${name}`, schema] as const,
    ),
  );
  return mapValues(Object.fromEntries(schemas), jsonMessage);
};
