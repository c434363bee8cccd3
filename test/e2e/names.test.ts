/** The names and addresses of containers on two nodes, in a namespace with mock servers. */
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { type TestDaemon, waitFor } from "../support/daemon.ts";
import { BOX, DockerUser, writeArchive } from "../support/docker.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { openSmallInternet } from "../support/small-internet.ts";
import { scaled } from "../support/time-scale.ts";
import { loadServicesImage } from "./setup/services-image.ts";
import { addTemporaryMember } from "./setup/temporary-member.ts";

const [FIRST, SECOND, CLIENT] = ["10.77.0.2", "10.77.0.3", "10.77.0.4"];
const NGINX = `daemon off; events {} http { resolver 127.0.0.11 valid=1s;
server { listen 80; location / { set $service web; proxy_pass http://$service; } } }`;
/** Answers every query by UDP with 192.0.2.7. */
const OWN_SERVER = `use IO::Socket::INET;
$tcp = IO::Socket::INET->new(LocalPort => 53, Listen => 1) or die;
$udp = IO::Socket::INET->new(LocalPort => 53, Proto => "udp") or die;
while ($udp->recv($query, 512)) {
  substr($query, 2, 6) = pack("n3", 0x8180, 1, 1);
  $udp->send($query . pack("n3 N n C4", 0xc00c, 1, 1, 0, 4, 192, 0, 2, 7));
}`;
const user = new DockerUser();
const { own, docker, dir } = user;
let internet: Awaited<ReturnType<typeof openSmallInternet>>;
let a: TestDaemon;

const sh = (name: string, script: string) => docker(`exec ${name} sh -c`, script);
/** Returns the addresses in the order of the answer. */
const lookUp = async (name: string, from = "client") =>
  (await sh(from, `busybox nslookup -type=a ${name}.; true`)).match(/(?<=^Address: )[\d.]+$/gm) ??
  [];
const listAddresses = (name: string) =>
  sh(name, "busybox ip -o -4 address | busybox awk '$2 != \"lo\" { print $2, $4 }'");
const serves = (name: string, url: string, text: string) =>
  waitFor(
    `${text} at ${url}`,
    async () => (await sh(name, `busybox wget -qO- ${url}; true`)) === text,
  );

beforeAll(async () => {
  user.useCompose();
  internet = await openSmallInternet({
    80: createServer((_request, response) => response.end("mock")),
  });
  ({ daemon: a } = await startWebDaemon([], { namespace: internet.namespace }));
  // Only the daemon's socket is reachable from outside the namespace.
  user.start = async (line, ...last) =>
    startCli(await buildExecutable(), ["--data-dir", a.dataDir, ...line.split(" "), ...last], {
      env: user.env,
    });
  await Promise.all([user.startApi(), writeArchive(dir)]);
  await docker("load -i box.tar");
  await loadServicesImage(user);
  await docker("network create --subnet 10.77.0.0/24 shop");
  for (const name of ["first", "second"])
    await docker(
      `run -d --name ${name} -h ${name}-host --network shop --network-alias web ${BOX} sh -c`,
      `echo ${name} >/data/index.html; exec httpd -f -h /data`,
    );
  await docker(`run -d --name client --network shop --link first:database ${BOX} sleep 9999`);
}, scaled(900_000));
beforeEach(() => {
  internet.queries.length = 0;
});
afterAll(async () => {
  await user.close();

  await a.remove();
  internet.close();
});

test("busybox finds a container by each form of its name, and replicas in turn", async () => {
  const shortId = await docker("ps -qf name=first");
  for (const name of ["first", "FiRst.SHOP", "first-host", shortId, "database"])
    expect(await lookUp(name), name).toEqual([FIRST]);
  const replicas = await lookUp("web.shop");
  expect(replicas.toSorted()).toEqual([FIRST, SECOND]);
  expect(await lookUp("web.shop")).toEqual(replicas.toReversed());
  expect(await sh("client", `nslookup ${FIRST}`)).toContain("name = first.shop");
  await serves("client", "database", "first");
  expect(internet.queries).toEqual([]);
  expect(await lookUp("database", "second")).toEqual(["11.0.0.1"]);
});

test(
  "nginx and glibc use the name server, also by TCP",
  async () => {
    await docker(
      "run -d --name proxy --network shop --network-alias sandbox services sh -c",
      `echo '${NGINX}' >/etc/nginx/nginx.conf; exec nginx`,
    );
    for (const replica of ["first", "second"]) await serves("client", "sandbox", replica);
    for (const options of ["", "use-vc"]) {
      const script = `export RES_OPTIONS=${options}; getent ahosts First; getent hosts ${SECOND}; getent ahosts example.test`;
      expect(await sh("proxy", script)).toMatch(/^10.77.0.2 .*second.shop\n11.0.0.1 /s);
    }
    expect(await sh("proxy", "hostname -i; hostname -I")).toMatch(/^10.77.0.5\n10.77.0.5 (?!10)/);
    await docker("rm -f proxy");
  },
  scaled(300_000),
);

test("a name leaves out containers that do not run", async () => {
  await docker(`create --name third --network shop --network-alias web ${BOX}`);
  await docker("stop -t 0 first");
  expect(await lookUp("web")).toEqual([SECOND]);
  await docker("start first");
  expect((await lookUp("web")).sort()).toEqual([FIRST, SECOND]);
  await docker("rm third");
});

test("a container's own server takes port 53, and gets the queries of --dns", async () => {
  await docker(
    `run -d --name dns --network shop --dns 127.0.0.11 --dns 11.0.0.54 --dns 127.0.0.1 services perl -e`,
    OWN_SERVER,
  );
  await waitFor("its own server", async () => (await lookUp("own.test", "dns"))[0] === "192.0.2.7");
  expect(await lookUp("first", "dns")).toEqual([FIRST]);
  expect(await sh("dns", "RES_OPTIONS=use-vc getent ahosts first")).toContain(FIRST);
  await docker("rm -f dns");
});

test("rules by name hold, and no query leaves an internal network", async () => {
  const fetch = (host: string) => sh("client", `wget -qO- ${host} 2>&-; true`);
  await own("sandbox network client --no-allow-internet-access --allow-out allowed.test");
  expect(await fetch("denied.test")).toBe("");
  expect(await fetch("allowed.test")).toBe("mock");
  await own("sandbox network client --open");
  await docker("network create --internal inner");
  const script = "nslookup secret.test; nslookup -type=a hidden; true";
  expect(await docker(`run --rm --name hidden --network inner ${BOX} sh -c`, script)).toMatch(
    /SERVFAIL.*Name:\thidden/s,
  );
  expect(internet.queries.join()).toContain("allowed");
  expect(internet.queries.join()).not.toContain("secret");
});

test("HTTP rules apply to connections from a network's address", async () => {
  const script = "wget -qO- site.test; wget -qO- site.test/admin 2>&1; true";
  const run = "run --rm --cpus 1 -m 160m --network shop --name-server --http";
  expect(await own(run, "deny http://site.test/admin", BOX, "sh", "-c", script)).toMatch(
    /^mock.*403/,
  );
});

test("a network's options decide about addresses, and interfaces follow the networks", async () => {
  const prefix = "-o com.docker.network";
  await docker(
    "network create --attachable --subnet 10.0.0.0/16 --ip-range 10.0.2.0/23 --gateway 10.0.3.0 " +
      `--aux-address printer=10.0.3.1 ${prefix}.driver.mtu=1400 ${prefix}.bridge.name=br0 wide`,
  );
  expect(JSON.parse(await docker("network inspect wide"))).toMatchObject([
    {
      Attachable: true,
      Options: { "com.docker.network.bridge.name": "br0" },
      IPAM: { Config: [{ IPRange: "10.0.2.0/23", Gateway: "10.0.3.0" }] },
    },
  ]);
  await docker(`run -d --name roomy -p 80 --network wide ${BOX} httpd -vv -f -h /data`);
  expect(await listAddresses("roomy")).toBe("eth0 10.0.3.2/16");
  expect(await sh("roomy", "cat /sys/class/net/eth0/mtu; wget -qO- example.test")).toBe(
    "1400\nmock",
  );
  expect(await lookUp("roomy")).toEqual(["11.0.0.1"]);
  await docker("network connect --link roomy:peer wide client");
  expect(await listAddresses("client")).toBe(`eth0 ${CLIENT}/24\neth1 10.0.3.3/16`);
  await docker("network disconnect shop client");
  await serves("client", "peer", "from the image");
  await serves("client", "example.test", "mock");
  await (
    await fetch(`http://${await docker("port roomy 80").then((all) => all.split("\n")[0])}`)
  ).text();
  expect((await user.attempt("logs roomy")).stderr).toContain("10.0.3.0");
  await docker("network connect --link first:database shop client");
  await docker("network disconnect wide client");
  expect(await listAddresses("client")).toBe(`eth0 ${CLIENT}/24`);
  await docker("rm -f roomy");
  await docker("network rm wide");
  const until = Math.ceil(Date.now() / 1_000);
  expect(
    await docker(`events --since 1 --until ${until} -f network=wide --format {{.Action}}`),
  ).toBe("create\nconnect\nconnect\ndisconnect\ndisconnect\ndestroy");
});

test("the default bridge shows its address, and keeps eth0", async () => {
  await docker(`run -d --name plain ${BOX}`);
  expect(await docker("inspect -f {{.NetworkSettings.Networks.bridge.IPAddress}} plain")).toBe(
    "10.0.2.15",
  );
  await docker("network connect --ip 10.77.0.9 shop plain");
  expect(await listAddresses("plain")).toBe("eth0 10.0.2.15/24\neth1 10.77.0.9/24");
  await user.expectFailure("network connect shop plain", 1, "already exists in network");
  await serves("plain", "first", "first");
  await docker("rm -f plain");
});

test("links on the default bridge survive a rename and a restart, and show no network", async () => {
  await docker(`run -d --name store ${BOX} httpd -f -h /data`);
  await docker(`run -d --name app --link store:db ${BOX}`);
  for (const name of ["db", "store"]) await serves("app", name, "from the image");
  for (const name of ["app", "store"]) await serves(name, "example.test", "mock");
  await docker(`create --name next --link app ${BOX}`);
  await docker("rename store depot");
  await docker("restart -t 0 depot");
  await serves("app", "db", "from the image");
  for (const line of ["network ls", "inspect app depot"])
    expect(await docker(line)).not.toContain("docker-links");
  await user.expectFailure(`run --link missing ${BOX}`, 125, "could not get container");
  await user.expectFailure(`run --link first ${BOX}`, 125, "not on the default bridge");
  await user.expectFailure(`run --network none --link app ${BOX}`, 125, "links need");
  await docker("rm -f depot app next");
  await waitFor(
    "the members to leave",
    async () => !(await own("network info docker-links")).includes("sb-"),
  );
  await own("network rm docker-links");
});

test("compose's links work, also in a network that asks for IPv6", async () => {
  const services = {
    db: { image: BOX, command: "httpd -f -h /data" },
    app: { image: BOX, links: ["db:store"] },
  };
  const networks = { default: { enable_ipv6: true } };
  writeFileSync(join(dir, "compose.yaml"), JSON.stringify({ name: "linked", services, networks }));
  await docker("compose up -d");
  await serves("linked-app-1", "store", "from the image");
  await docker("compose down -t 0");
});

test("names and the way out survive a pause, a daemon's restart and a fork", async () => {
  const script = "wget -qO- first.shop; wget -qO- by-id; wget -qO- example.test";
  await docker("network disconnect shop client");
  await docker(
    `network connect --link first:database --link ${await docker("inspect -f {{.Id}} second")}:by-id shop client`,
  );
  await docker("pause client");
  await a.kill();
  await a.start();
  await docker("unpause client");
  expect(await sh("client", script)).toBe("first\nsecond\nmock");
  const name = (await own("network fork shop")).trim();
  const copy = new RegExp(`^(sb-\\w+) .* ${CLIENT} `, "m").exec(
    await own(`network info ${name}`),
  )![1];
  expect(await own(`exec ${copy} sh -c`, script)).toBe("first\nsecond\nmock");
  await own(`network rm --with-sandboxes ${name}`);
});

test("a member's fork, which is in no network, finds its own name", async () => {
  const copy = /sb-\w+/.exec(await own("sandbox fork client"))![0];
  expect(await own(`exec ${copy} sh -c`, "hostname; hostname -i")).toBe(`${copy}\n10.0.2.15\n`);
  await own(`sandbox delete ${copy}`);
});

test(
  "a replica on another node counts while it runs, and while its node responds",
  async () => {
    for (const name of ["near", "far"])
      await docker(`run -d --name ${name} --network shop --network-alias pool ${BOX}`);
    const [near, far] = [await lookUp("near"), await lookUp("far")];
    expect([...near, ...far].join()).toMatch(/^10\.77\.0\.\d+,10\.77\.0\.\d+$/);
    const isAlone = async () => (await lookUp("pool")).join() === near.join();
    const b = await addTemporaryMember(a, { namespace: internet.namespace });
    await own("sandbox move far b");
    await serves("far", "first", "first");
    await docker("stop -t 0 far");
    await waitFor("the stopped replica to go", isAlone);
    await docker("start far");
    expect((await lookUp("pool")).sort()).toEqual([...near, ...far].sort());
    await b.kill();
    await waitFor("the unreachable replica to go", isAlone, 90_000);
    expect(await lookUp("far")).toEqual(far);
    await docker("rm -f near");
  },
  scaled(300_000),
);
