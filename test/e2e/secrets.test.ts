/** Secrets and HTTP rules with real guests on one node, and a server on the host's loopback. */
import { execa } from "execa";
import { expect, test } from "vitest";
import { VALUE, requestFromGuest } from "../support/secret-server.ts";
import { cli } from "../support/web-cluster.ts";
import { attempt, daemon, keyRequest, sh, useSecretNode, web } from "./setup/secret-node.ts";

useSecretNode();

test("a sandbox uses a secret within its rules, and no memory, disk, log or backup has the value", async () => {
  expect(await attempt("sandbox run web --secret api-key")).toContain("secret api-key not found");
  expect(await attempt(`secret create api-key --host ${web.host}`, [], `${VALUE}\r\n`)).toBe(
    "api-key",
  );
  await attempt("sandbox run web --name one --secret api-key --http", [`deny ${web.host}/admin/*`]);
  expect(await sh(keyRequest)).toContain("got ****");
  expect(web.lastAuthorization()).toBe(VALUE);
  expect(await sh(requestFromGuest(web.port, "A: b", "/admin/users?q"))).toContain(
    "the rule #1 denies",
  );
  expect(await attempt("sandbox requests one")).toMatch(
    /GET .* 200 .*api-key.* masked .*\n.*GET .* \/admin\/users +403 /,
  );
  const placeholder = await sh("echo $API_KEY | busybox tee /dev/shm/kept");
  await cli(daemon, "sandbox pause one");
  await cli(daemon, `backup ${daemon.dataDir}/backup --without-secret-keys`);
  // With -z, grep skips the holes of disks and memory files.
  const search = async (text: string) =>
    (await execa("grep", ["-rlzF", "-D", "skip", text, daemon.dataDir], { reject: false })).stdout;
  // The placeholder shows that the search reaches the guest's memory.
  expect(await search(`API_KEY=${placeholder}`)).toContain("/sandboxes/");
  expect(await search(VALUE)).toBe("");
  for (const line of ["secret ls --json", "sandbox info one --json", "audit --json"])
    expect(await cli(daemon, line)).not.toContain(VALUE);
  expect(daemon.output).not.toContain(VALUE);
  await cli(daemon, "sandbox resume one");

  // A secret's rules hold in a sandbox whose own rules allow everything.
  const { host } = web;
  const request = (path: string) => sh(requestFromGuest(web.port, "Authorization: $API_KEY", path));
  await attempt("secret update api-key --http", [`deny ${host}/*/billing`]);
  expect(await attempt("sandbox egress one --clear --http", ["allow *"])).toContain(
    `removed the rule 'deny ${host}/admin/*'\nwarning: no rule denies`,
  );
  expect(await request("/v1/Billing/")).toContain("the rule #1 of the secret api-key denies");
  expect(await request("/v1/models")).toContain("got ****");
  expect(web.seen.slice(-2).map(({ url }) => url)).toEqual(["/", "/v1/models"]);
  expect(await attempt(`sandbox egress one --check GET https://${host}/v1/billing`)).toContain(
    `request: denied\nrule: api-key#1 deny ${host}/*/billing\n`,
  );
  expect(await attempt("secret info api-key")).toMatch(
    /billing\n[^]*sb-\w+ +one +a +RUNNING +\$API_KEY/,
  );
});
