// The requests that a pod sends to the API server, about its own StatefulSet.
import { readFileSync } from "node:fs";
import { request } from "node:https";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const REQUEST_MS = 5_000;
const { POD_NAME, KUBERNETES_SERVICE_HOST, KUBERNETES_SERVICE_PORT } = process.env;
const readAccount = (name) =>
  readFileSync(`/var/run/secrets/kubernetes.io/serviceaccount/${name}`, "utf8");

export const statefulSetName = POD_NAME.replace(/-\d+$/, "");
export const ordinal = Number(POD_NAME.slice(statefulSetName.length + 1));

async function call(api, resource, body) {
  const options = {
    host: KUBERNETES_SERVICE_HOST,
    port: KUBERNETES_SERVICE_PORT,
    method: body === undefined ? "GET" : "POST",
    path: `${api}/namespaces/${readAccount("namespace")}/${resource}`,
    headers: {
      authorization: `Bearer ${readAccount("token")}`,
      "content-type": "application/json",
    },
    ca: readAccount("ca.crt"),
    // The default agent may use the proxy that is meant for registries.
    agent: false,
    signal: AbortSignal.timeout(REQUEST_MS),
  };
  const response = await new Promise((resolve, reject) =>
    request(options, resolve).on("error", reject).end(JSON.stringify(body)),
  );
  return { status: response.statusCode, body: await text(response) };
}

/**
 * Returns undefined if the object does not exist, or is being deleted.
 * @param retryMs how long the request is repeated while the API server is unavailable
 */
async function read(api, resource, retryMs) {
  for (const until = performance.now() + retryMs; ; await sleep(1_000)) {
    const { status, body } = await call(api, resource).catch((error) => ({ body: error.message }));
    if (status === 404) return undefined;
    if (status === 200) {
      const found = JSON.parse(body);
      return found.metadata.deletionTimestamp === undefined ? found : undefined;
    }
    if (status === 401 || status === 403 || performance.now() >= until) {
      throw new Error(`cannot read ${resource} from the API server: ${body.trim()}`);
    }
  }
}

export const readStatefulSet = (retryMs = 0) =>
  read("/apis/apps/v1", `statefulsets/${statefulSetName}`, retryMs);

export const readClaim = (pod) => read("/api/v1", `persistentvolumeclaims/data-${pod}`, 0);

/** Prints the message, and adds it to what `kubectl describe statefulset` shows. */
export async function report({ apiVersion, kind, metadata }, type, reason, message) {
  console.log(message);
  const { name, namespace, uid } = metadata;
  const now = new Date().toISOString();
  await call("/api/v1", "events", {
    metadata: { generateName: `${POD_NAME}.` },
    involvedObject: { apiVersion, kind, name, namespace, uid },
    source: { component: "templatecenter" },
    firstTimestamp: now,
    lastTimestamp: now,
    count: 1,
    type,
    reason,
    message,
  }).catch((error) => console.error(`cannot create an event: ${error.message}`));
}
