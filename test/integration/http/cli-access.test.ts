/** Commands for access tokens and the audit trail, and their output. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";

let shell: CliShell;
beforeEach(async () => void (shell = await openCliShell()));
afterEach(() => shell.close());
const argument = () => shell.fixture.service.calls.at(-1)?.argument;

test("a token is created, and only the token goes to standard output", async () => {
  const made = await shell.run(
    "token create --role use --template web --template py-* --expires 30d --name sdk --e2b",
  );
  expect([made.code, made.out]).toEqual([0, "tct_secret\n"]);
  expect(made.err).toContain("sdk has the role use; expires: 2099-01-01");
  expect(made.err).toContain("note: first\n");
  expect(argument()).toEqual({
    role: "use",
    name: "sdk",
    templates: ["web", "py-*"],
    ttl_seconds: 30 * 86_400,
    e2b: true,
  });
});

test("wrong roles and durations are explained", async () => {
  expect((await shell.run("token create")).err).toContain("--role <role>' not specified");
  expect((await shell.run("token create --role root")).err).toContain("read, use, write, admin");
  const soon = await shell.run("token create --role read --expires soon");
  expect([soon.code, soon.err]).toEqual([2, expect.stringContaining("such as 12h or 30d")]);
  const limited = await shell.run("token create --role read --template web");
  expect([limited.code, limited.err]).toEqual([
    2,
    expect.stringContaining("--template needs the role use"),
  ]);
});

test("tokens are listed, revoked and reset", async () => {
  const { out, err } = await shell.run("token list");
  expect(out).toMatch(/^0a1b2c3d4e5f +ci +use +web,python-\* +ACTIVE +2099/m);
  expect(err).toContain("requests over TCP need a token");
  expect((await shell.run("token revoke ci")).out).toBe("ci is revoked\n");
  expect(argument()).toBe("ci");
  expect((await shell.run("token reset")).code).toBe(0);
  expect(shell.fixture.audit.at(-1)?.action).toBe("DELETE /v1/tokens");
});

test("the audit trail is shown oldest first, with what is missing", async () => {
  const { out, err } = await shell.run("audit --actor ci --limit 2");
  const lines = out.trim().split("\n");
  expect(lines[0]).toMatch(/^AT +NODE +ACTOR +FROM +ACTION +SUBJECT +RESULT$/);
  expect(lines[1]).toMatch(/token:ci +10\.0\.0\.9 +POST \/v1\/sandboxes +sb-1 +forbidden$/);
  expect(lines).toHaveLength(3);
  expect(err).toContain("the rows of node-b are missing");
  expect((await shell.run("audit --since soon")).code).toBe(2);
  expect((await shell.run("audit --node none")).code).toBe(3);
});

test("a broken trail ends the check with 1, and names the position", async () => {
  const { code, out } = await shell.run("audit verify");
  expect(code).toBe(1);
  expect(out).toMatch(/^node-a +INTACT +7 /m);
  expect(out).toMatch(/^node-c +BROKEN +\w+ 3: the row was changed/m);
  expect(JSON.parse((await shell.run("audit verify --json")).out)).toHaveProperty("nodes.1");
});
