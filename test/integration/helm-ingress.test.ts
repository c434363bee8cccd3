/** Renders the chart's Ingress with helm. test/kubernetes gives it to an API server. */
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { parseAllDocuments } from "yaml";
import { HELM } from "../../scripts/lib/tools.mjs";

const CHART = join(import.meta.dirname, "../../deploy/helm/templatecenter");
const NGINX = "nginx.ingress.kubernetes.io";
const hosts = ["node.example.com", "*.sandbox.example.com"];

async function render(values: object) {
  const input = JSON.stringify({ image: { repository: "example.com/image" }, ...values });
  const helm = join(HELM.dir, "bin/helm");
  const { stdout } = await execa(helm, ["template", "shop", CHART, "--values=-"], { input });
  const all = parseAllDocuments(stdout).map((one) => one.toJS() as { kind: string });
  return (kind: string) => all.find((one) => one.kind === kind);
}

test.each([{}, { ingress: null }, { ingress: { hosts } }])(
  "%j gives no Ingress",
  async (values) => {
    const find = await render(values);
    expect(find("Ingress")).toBeUndefined();
    expect(JSON.stringify(find("StatefulSet"))).not.toContain(hosts[0]);
  },
);

test.each([
  ["http", {}],
  ["https", { tls_cert_file: "/tls.crt", tls_key_file: "/tls.key" }],
])("the Ingress leads to the port %s, with names that the daemon allows", async (name, config) => {
  const annotations = { [`${NGINX}/proxy-read-timeout`]: "600", own: "yes" };
  const ingress = { enabled: true, className: "nginx", hosts, tlsSecret: "tls", annotations };
  const find = await render({ ingress, config });
  const service = { name: "shop-templatecenter", port: { name } };
  const defaults = {
    [`${NGINX}/proxy-body-size`]: "0",
    [`${NGINX}/backend-protocol`]: name.toUpperCase(),
  };
  expect(find("Ingress")).toMatchObject({
    metadata: { annotations: { ...defaults, ...annotations } },
    spec: {
      ingressClassName: "nginx",
      tls: [{ secretName: "tls", hosts }],
      rules: hosts.map((host) => ({
        host,
        http: { paths: [{ path: "/", backend: { service } }] },
      })),
    },
  });
  expect(find("Service")).toMatchObject({
    metadata: { name: service.name },
    spec: { ports: [{ name }] },
  });
  expect(JSON.stringify(find("StatefulSet"))).toContain(hosts.join());
});

test.each([[[]], [["https://node.example.com"]]])("the hosts %j are refused", async (wrong) => {
  await expect(render({ ingress: { enabled: true, hosts: wrong } })).rejects.toThrow(
    /ingress.hosts/,
  );
});
