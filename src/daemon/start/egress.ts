/** The part of the composition root that connects the proxy with secrets, sandboxes and builds. */
import { join } from "node:path";
import type { EgressProxy, RuntimeDriver } from "../../domain/index.ts";
import { makeFolders, replaceFile } from "../../system/durable.ts";
import type { BuildEgress } from "../control/builds/build-secrets.ts";
import { findProxyPolicy } from "../control/lifecycle/proxy-policy.ts";
import { Sandboxes } from "../control/sandboxes/sandboxes.ts";
import { EgressPolicies } from "../control/secrets/egress-policies.ts";
import { RequestLog } from "../control/secrets/request-log.ts";
import { type KeyFiles, SecretKeys } from "../control/secrets/secret-keys.ts";
import type { State } from "./state.ts";

export interface Egress {
  readonly secretKeys: SecretKeys;
  readonly egress: EgressPolicies;
  readonly buildEgress: BuildEgress;
  readonly requestLog: RequestLog;
}

export function createEgress(
  state: State,
  driver: RuntimeDriver,
  sandboxes: Sandboxes,
  proxy: EgressProxy | undefined,
): Egress {
  const { clock, random, queues, catalog, records, dataDir } = state;
  const { folders, transport, members, isolateGuests, projects } = state;
  const keysDir = join(dataDir, "secret-keys");
  const keyFiles: KeyFiles = {
    list: () => folders.names(keysDir),
    read: (keyId) => folders.read(join(keysDir, keyId)),
    async write(keyId, key) {
      await makeFolders(keysDir, 0o700);
      await replaceFile(join(keysDir, keyId), key, { mode: 0o600, flush: "file-and-folder" });
    },
  };
  const secretKeys = new SecretKeys({
    random,
    queues,
    catalog,
    records,
    transport,
    members,
    keyFiles,
  });
  const egress = new EgressPolicies({
    clock,
    random,
    records,
    secretKeys,
    proxy: driver.redirectsToProxy && proxy,
  });
  const dir = join(dataDir, "requests");
  const requestLog = new RequestLog({ folders, dir, makeDir: () => makeFolders(dir, 0o700) });
  const buildEgress: BuildEgress = new Map();
  proxy?.serve({
    findPolicy: (guestId) =>
      findProxyPolicy(
        { records, isolateGuests, projects, driver, sandboxes, egress, buildEgress },
        guestId,
      ),
    onRequest(guestId, request) {
      const { info } = sandboxes.findRow(guestId) ?? {};
      if (info !== undefined) requestLog.add(info, request);
    },
  });
  return { secretKeys, egress, buildEgress, requestLog };
}
