/** The part of the composition root that connects the proxy with secrets, sandboxes and builds. */
import { join } from "node:path";
import {
  type EgressProxy,
  type ProxyPolicy,
  type RuntimeDriver,
  toGuestSpec,
} from "../../domain/index.ts";
import { makeFolders, replaceFile } from "../../storage/durable.ts";
import type { BuildEgress } from "../control/builds/build-secrets.ts";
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

/** A booting template has its network rules. Only a sandbox gets secrets and HTTP rules. */
function findBootPolicy(
  { records, isolateGuests }: State,
  guestId: string,
): ProxyPolicy | undefined {
  const request = records.get("template", guestId)?.request;
  if (request === undefined || request.egress !== undefined) return undefined;
  return { guestId, secrets: [], network: toGuestSpec(request, isolateGuests).network };
}

export function createEgress(
  state: State,
  driver: RuntimeDriver,
  sandboxes: Sandboxes,
  proxy: EgressProxy | undefined,
): Egress {
  const { folders, dataDir, isolateGuests } = state;
  const keysDir = join(dataDir, "secret-keys");
  const keyFiles: KeyFiles = {
    list: () => folders.names(keysDir),
    read: (keyId) => folders.read(join(keysDir, keyId)),
    async write(keyId, key) {
      await makeFolders(keysDir, 0o700);
      await replaceFile(join(keysDir, keyId), key, { mode: 0o600, flush: "file-and-folder" });
    },
  };
  const secretKeys = new SecretKeys({ ...state, keyFiles });
  const egress = new EgressPolicies({
    ...state,
    secretKeys,
    proxy: driver.redirectsToProxy && proxy,
  });
  const dir = join(dataDir, "requests");
  const requestLog = new RequestLog({ folders, dir, makeDir: () => makeFolders(dir, 0o700) });
  const buildEgress: BuildEgress = new Map();
  proxy?.serve({
    async findPolicy(guestId) {
      const { spec, info } = sandboxes.findRow(guestId) ?? {};
      const build = buildEgress.get(guestId);
      if (spec === undefined && build === undefined) return findBootPolicy(state, guestId);
      const stored = spec?.egress ?? build?.egress;
      const opened = stored && (await egress.open(stored, (info ?? stored).project));
      return {
        guestId,
        secrets: [],
        network: spec ? toGuestSpec(spec, isolateGuests).network : build?.network,
        ...opened,
      };
    },
    onRequest(guestId, request) {
      const { info } = sandboxes.findRow(guestId) ?? {};
      if (info !== undefined) requestLog.add(info, request);
    },
  });
  return { secretKeys, egress, buildEgress, requestLog };
}
