/** E2B's SDK and httpx by a domain, and E2B's CLI by an address, with sandboxes on both nodes. */
import { beforeAll, describe, expect, it } from "vitest";
import { getTokens } from "../support/e2b-node.ts";
import { runPython } from "../support/python-clients.ts";
import { declareSdkTests } from "./e2b-sdk-cases.ts";
import {
  create,
  domain,
  NODE_IDS,
  nodes,
  template,
  useE2bPair,
  withCliSandbox,
  type Cli,
} from "./setup/e2b-pair.ts";

useE2bPair();

beforeAll(async () => {
  const request = { distribution_scope: [NODE_IDS.address] };
  const { body } = await nodes.domain.request("POST", "/v1/templates/web/redo", request);
  expect(await nodes.address.ended(String(body["job_id"]))).toMatchObject({ status: "READY" });
});

describe("by domain", () => declareSdkTests("domain"));

it("Python's httpx sends a request over HTTP/2 while a command's stream is open", async () => {
  const { id, envdToken } = await getTokens(nodes.domain, await create("domain"));
  const script = `
import json, ssl, struct, sys, httpx
url, ca, sandbox, token = sys.argv[1:]
headers = {"e2b-sandbox-id": sandbox, "x-access-token": token}
verify = ssl.create_default_context(cadata=ca)
client = httpx.Client(http2=True, verify=verify, base_url=url, headers=headers, trust_env=False, timeout=60)
start = json.dumps({"process": {"cmd": "/bin/sh", "args": ["-c", "sleep 999"]}}).encode()
frame = struct.pack(">BI", 0, len(start)) + start
with client.stream("POST", "/process.Process/Start", content=frame, headers={"content-type": "application/connect+json"}) as stream:
    parts = stream.iter_bytes()
    next(parts)
    listed = client.post("/process.Process/List", json={})
    print(listed.http_version, len(listed.json()["processes"]))
`;
  expect(await runPython(script, [nodes.domain.url, domain.ca, id, envdToken])).toBe("HTTP/2 1\n");
});

describe("by address", () => {
  it("the CLI creates, lists, shows, pauses, resumes and kills sandboxes", () =>
    withCliSandbox("address", useEverything));
});

/** Each start of the CLI takes seconds, so this is done in one mode only. */
async function useEverything(cli: Cli, id: string) {
  expect(await cli("sandbox", "info", id)).toContain(template);
  expect(await cli("sandbox", "exec", id, "echo", "said")).toBe("said\n");
  expect(await cli("sandbox", "metrics", id)).toMatch(/CPU|Memory/i);
  expect(await cli("sandbox", "logs", id)).toContain("Logs for sandbox");
  await cli("sandbox", "pause", id);
  expect(await cli("sandbox", "list", "--state", "paused")).toContain(id);
  expect(await cli("sandbox", "resume", id)).toContain("resumed");
  expect(await cli("sandbox", "snapshot", "create", id, "--name", "by-cli")).toContain("by-cli");
  expect(await cli("sandbox", "snapshot", "list")).toContain("by-cli:default");
  expect(await cli("sandbox", "snapshot", "delete", "by-cli")).toContain("deleted");
  expect(await cli("template", "list")).toContain(template);
}
