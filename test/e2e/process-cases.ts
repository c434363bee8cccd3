/** Tests of a sandbox's commands, files, ports and log that hold at every node. */
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { request, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { WebSocket } from "undici";
import { expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { a, b, cli, dir, fetchPort, run } from "./setup/sandbox-pair.ts";

/** Accepts a WebSocket, and reports how many bytes its client has sent. */
const SOCKET_SERVER = `#!/bin/sh
end=$(printf '\\r')
while read -r name value && [ "$name" != "$end" ]; do
  case $name in [Ss]ec-[Ww]eb[Ss]ocket-[Kk]ey:) key=\${value%?};; esac
done
accept=$(printf %s258EAFA5-E914-47DA-95CA-C5AB0DC85B11 "$key" | busybox sha1sum |
  busybox cut -c1-40 | busybox xxd -r -p | busybox base64)
printf 'HTTP/1.1 101 Switching Protocols\\r\\nUpgrade: websocket\\r\\nConnection: Upgrade\\r\\n'
printf 'Sec-WebSocket-Accept: %s\\r\\n\\r\\n\\201\\005hello' "$accept"
printf '\\201\\006got %2d' "$(head -c 11 | busybox wc -c)"
cat
`;

export function declareProcessTests(which: "its own node" | "another node"): void {
  const node = () => (which === "another node" ? b : a);

  it("runs a command with input, options, output and exit code", async () => {
    const script = 'read line; echo "$line $A $OWN"; echo problem >&2; exit 7';
    const flags = ["-i", "--env", "A=b c", "one", "sh", "-c", script];
    const found = await cli(node(), ["sandbox", "exec", ...flags], "typed\n");
    expect(found).toEqual({ code: 7, stdout: "typed b c of one\n", stderr: "problem\n" });
    const missing = await cli(node(), ["sandbox", "exec", "one", "none"]);
    expect(missing).toMatchObject({ code: 127, stderr: "error: none: command not found\n" });
  });

  it("gets files and folders, and gives them back unchanged", async () => {
    const bytes = randomBytes(3_000_000);
    const local = join(dir, which.slice(0, 3), "data folder");
    mkdirSync(local, { recursive: true });
    writeFileSync(join(local, "ä file"), bytes);
    const target = `/srv/${which.slice(0, 3)}`;
    expect(await cli(node(), ["sandbox", "cp", local, `one:${target}`])).toMatchObject({ code: 0 });
    const path = `${target}/ä file`;
    const sum = await cli(node(), ["sandbox", "exec", "one", "busybox", "sha256sum", path]);
    expect(sum.stdout).toBe(`${createHash("sha256").update(bytes).digest("hex")}  ${path}\n`);
    const back = join(dir, which.slice(0, 3), "back");
    expect(await cli(node(), ["sandbox", "cp", `one:${target}`, back])).toMatchObject({ code: 0 });
    expect(readFileSync(join(back, "ä file")).equals(bytes)).toBe(true);
    const none = await cli(node(), ["sandbox", "cp", "one:/none", back]);
    expect(none.stderr).toBe("error: /none: no such file or folder\n");
  });

  it("takes and gives a large file unchanged, by the API and through the gateway", async () => {
    const bytes = randomBytes(3_000_000);
    const url = `${node().url}/v1/sandboxes/one/files?path=/www/large`;
    expect((await fetch(url, { method: "PUT", body: bytes })).status).toBe(204);
    const headers = { "x-sandbox-id": "one", "x-sandbox-port": "8080" };
    for (const response of [await fetch(url), await fetch(`${node().url}/large`, { headers })]) {
      expect(bytes.equals(Buffer.from(await response.arrayBuffer()))).toBe(true);
    }
    const page = `#!/bin/sh
busybox cmp - /www/large && printf 'content-type: text/plain\\r\\n\\r\\nequal'`;
    const install = "cat > /www/cgi-bin/compare; busybox chmod +x /www/cgi-bin/compare";
    await cli(node(), ["sandbox", "exec", "-i", "one", "sh", "-c", install], page);
    const upload = { method: "POST", headers, body: bytes };
    expect(await (await fetch(`${node().url}/cgi-bin/compare`, upload)).text()).toBe("equal");
  });

  it("gets a file whose size is not known before", async () => {
    const address = "00:00:00:00:00:00\n";
    const to = join(dir, `${which.slice(0, 3)}-address`);
    const from = "one:/sys/class/net/lo/address";
    expect(await cli(node(), ["sandbox", "cp", from, to])).toMatchObject({ code: 0 });
    expect(readFileSync(to, "utf8")).toBe(address);
  });

  it("responds on any port, by host name and by headers", async () => {
    const request = (headers: Record<string, string>) => fetchPort(node(), headers);
    const byName = await request({ host: "8080-one.sandbox.localhost:1234" });
    expect(byName).toMatchObject({ status: 200, text: "hello from a sandbox\n" });
    const byHeaders = { "x-sandbox-id": "one", "x-sandbox-port": "8080" };
    expect(await request(byHeaders)).toEqual(byName);
    const closed = await request({ host: "9-one.localhost" });
    expect(closed.status).toBe(502);
    expect(closed.text).toContain("port is not open");
    const gone = await request({ host: "8080-none.localhost" });
    expect(gone.status).toBe(502);
    expect(gone.text).toContain("was not found");
  });

  it("carries 64 KiB of headers in both directions, and names the reason above that", async () => {
    const port = which === "another node" ? 9005 : 9004;
    const headers = { "x-sandbox-id": "one", "x-sandbox-port": String(port) };
    const put = (path: string, body: string) =>
      fetch(`${node().url}/v1/sandboxes/one/files?path=${path}&mode=755`, { method: "PUT", body });
    const respondWith = (response: string) => put("/tmp/response", response);
    await put(
      "/tmp/respond",
      "#!/bin/sh\nbusybox grep -m1 -B9 ^.$ > /tmp/request; cat /tmp/response",
    );
    const shell = (script: string) => run(node(), { command: ["sh", "-c", script] });
    await shell(`busybox nc -ll -p ${port} -e /tmp/respond >/dev/null 2>&1 &`);
    await expect
      .poll(() => shell(`busybox netstat -ltn | busybox grep ':${port} '`))
      .toMatchObject({ code: 0 });
    const cookies = (count: number) =>
      `HTTP/1.1 204 No Content\r\n${`set-cookie: a=${"v".repeat(32)}\r\n`.repeat(count)}\r\n`;
    await respondWith(cookies(1_490));
    const large = { ...headers, cookie: "c".repeat(65_536) };
    const requested = request(node().url, { headers: large, maxHeaderSize: 1_000_000 });
    requested.maxHeadersCount = 0;
    const [response] = (await once(requested.end(), "response")) as [IncomingMessage];
    expect(response.resume().headers["set-cookie"]).toHaveLength(1_490);
    const seen = await fetch(`${node().url}/v1/sandboxes/one/files?path=/tmp/request`);
    expect((await seen.text()).includes(`Cookie: ${large.cookie}\r\n`)).toBe(true);

    const failure = (status: number, reason: string) => ({
      status,
      text: expect.stringContaining(reason),
    });
    await respondWith(cookies(1_700));
    expect(await fetchPort(node(), headers)).toEqual(
      failure(502, "of the port's response are larger than 64 KiB"),
    );
    await respondWith("SSH-2.0-server\r\n");
    expect(await fetchPort(node(), headers)).toEqual(failure(502, "is not valid HTTP"));
    expect(await fetchPort(node(), { ...headers, cookie: "c".repeat(70_000) })).toEqual(
      failure(431, "of the request are larger than 64 KiB"),
    );
  });

  it("runs commands as long as Linux takes them, and names what is too long", async () => {
    const longest = "ä".repeat(65_535) + "'";
    const script = `read line; printf %s "$0$BIG" | busybox wc -c; echo $# $line $OWN $PWD; exit 3`;
    const command = ["sh", "-c", script, ...Array<string>(12).fill(longest)];
    const env = { BIG: "\n".repeat(131_067) };
    expect(await run(node(), { command, env, user: "1234", working_dir: "/tmp" })).toEqual({
      stdout: "262138\n11 of one /tmp\n",
      code: 3,
    });
    const refusal = async (body: object) => (await run(node(), body)).detail;
    expect(await refusal({ command: ["none", longest], main: true })).toBe(
      "none: command not found",
    );
    expect(await refusal({ command: ["sh", `${longest}x`] })).toMatch(
      /^argument 1 of the command has 131072 bytes, and Linux allows 131071/,
    );
    expect(await refusal({ command: ["sh"], env: { A: longest } })).toMatch(/^variable A of /);
    expect(await refusal({ command: Array(16).fill(longest) })).toMatch(/Linux allows 2097152/);
    const left = () => run(node(), { command: ["sh", "-c", "echo /dev/.command-*"] });
    await expect.poll(left).toMatchObject({ stdout: "/dev/.command-*\n" });
  });

  it("takes a WebSocket, with bytes in both directions", async () => {
    const port = which === "another node" ? 9002 : 9001;
    const script = "cat > /tmp/socket; busybox chmod +x /tmp/socket";
    await cli(node(), ["sandbox", "exec", "-i", "one", "sh", "-c", script], SOCKET_SERVER);
    const serve = `busybox nc -ll -p ${port} -e /tmp/socket >/dev/null 2>&1 &`;
    await cli(node(), ["sandbox", "exec", "one", "sh", "-c", serve]);
    const headers = { "x-sandbox-id": "one", "x-sandbox-port": String(port) };
    const isOpen = `busybox netstat -ltn | busybox grep ':${port} '`;
    await waitFor("the server", async () => {
      const found = await cli(node(), ["sandbox", "exec", "one", "sh", "-c", isOpen]);
      return found.code === 0;
    });
    const socket = new WebSocket(node().url.replace("http", "ws"), { headers });
    const next = () =>
      new Promise((resolve, reject) => {
        socket.addEventListener("message", ({ data }) => resolve(data), { once: true });
        socket.addEventListener("close", () => reject(new Error("closed")), { once: true });
      });
    expect(await next()).toBe("hello");
    // A frame of the client has 6 bytes before its content.
    socket.send("12345");
    expect(await next()).toBe("got 11");
    socket.close();
  });

  it("shows its log", async () => {
    await cli(node(), ["sandbox", "exec", "one", "sh", "-c", "echo logged > /proc/1/fd/1"]);
    const log = () => cli(node(), ["sandbox", "logs", "one"]);
    await waitFor("the line", async () => (await log()).stdout.includes("logged\n"));
  });
}
