/** Checks variants of the values with helm and the API server, without running a pod. */
import assert from "node:assert/strict";
import { parse as parseToml } from "smol-toml";
import { parseAllDocuments } from "yaml";
import { CHART, create, done, helm, run } from "../commands.ts";
import { checkReleasedCharts } from "./released-charts.ts";

const image = { repository: "registry.example.com/templatecenter" };

const EVERYTHING = {
  image: { ...image, tag: "1", pullSecrets: ["login"] },
  replicas: 5,
  existingSecret: "own",
  registrySecret: "logins",
  serviceAccount: { annotations: { "example.com/role": "puller" } },
  config: {
    allowed_hosts: ["sandboxes.example.com"],
    audit_rows: 5_000_000,
    log_level: "debug",
    no_proxy: ['a "quoted" <name>'],
    tls_cert_file: "/tls/tls.crt",
    tls_key_file: "/tls/tls.key",
  },
  resources: { requests: { memory: "64Gi" }, limits: { memory: "64Gi" } },
  storage: { size: "1Ti", className: "fast" },
  service: { type: "LoadBalancer", port: 443, annotations: { "example.com/internal": "true" } },
  antiAffinity: "preferred",
  nodeAffinity: {
    requiredDuringSchedulingIgnoredDuringExecution: {
      nodeSelectorTerms: [{ matchExpressions: [{ key: "metal", operator: "Exists" }] }],
    },
  },
  nodeSelector: { pool: "sandboxes" },
  tolerations: [{ key: "sandboxes", operator: "Exists" }],
  topologySpreadConstraints: [
    { maxSkew: 1, topologyKey: "zone", whenUnsatisfiable: "ScheduleAnyway" },
  ],
  priorityClassName: "system-cluster-critical",
  podAnnotations: { note: "1" },
  podLabels: { team: "true" },
  extraEnv: [{ name: "TZ", value: "UTC" }],
  extraVolumes: [{ name: "tls", secret: { secretName: "tls" } }],
  extraVolumeMounts: [{ name: "tls", mountPath: "/tls" }],
  clusterDomain: "example.internal",
};

/** Each variant's values, and the strictest Pod Security Standard that admits its pods. */
const VARIANTS: [values: object, standard: string][] = [
  [{}, "baseline"],
  [EVERYTHING, "baseline"],
  [{ ingress: { enabled: true, hosts: ["a.test", "*.b.test"], tlsSecret: "tls" } }, "baseline"],
  [
    { kvm: { group: 1_000_977, resource: "example.com/kvm" }, resources: { limits: null } },
    "restricted",
  ],
  [
    { kvm: { mode: "emulation" }, antiAffinity: "none", metrics: { annotations: false } },
    "restricted",
  ],
  [{ kvm: { mode: "privileged" } }, "privileged"],
];
const STANDARDS = ["restricted", "baseline", "privileged"];

const REFUSED: [values: object, message: RegExp][] = [
  [{ image: {} }, /set image\.repository/],
  [{ replicaCount: 5 }, /replicaCount/],
  [{ registrySecret: "a", config: { registry_auth_file: "/b" } }, /either registrySecret/],
  [{ replicas: -1 }, /replicas/],
  [{ kvm: { mode: "auto" } }, /devicePlugin/],
  [{ kvm: { group: "kvm" } }, /kvm\/group/],
  [{ config: { peers: ["other"] } }, /config\.peers cannot be set/],
  [{ config: { logLevel: "debug" } }, /logLevel/],
  [{ storage: { size: "100 GB" } }, /storage\/size/],
];

interface Rendered {
  kind: string;
  data: Record<string, string>;
  spec: { replicas: number; template: { metadata: object; spec: object } };
}

const render = (values: object, release = "test") =>
  helm(["template", release, CHART], { image, ...values });
const parse = (text: string) => parseAllDocuments(text).map((found) => found.toJS() as Rendered);
const find = (text: string, kind: string) => parse(text).find((found) => found.kind === kind)!;
const dryRun = (text: string, ...flags: string[]) =>
  run("kubectl", ["create", "--dry-run=server", "--warnings-as-errors", "-f-", ...flags], text);

async function checkVariants(): Promise<void> {
  for (const name of STANDARDS) {
    const labels = { "pod-security.kubernetes.io/enforce": name };
    await create(
      { apiVersion: "v1", kind: "Namespace", metadata: { name, labels } },
      {
        apiVersion: "v1",
        kind: "ServiceAccount",
        metadata: { name: "test-templatecenter", namespace: name },
      },
    );
  }
  for (const [values, standard] of VARIANTS) {
    await helm(["lint", "--strict", CHART], { image, ...values });
    const text = await render(values);
    await dryRun(text);
    const { metadata, spec } = find(text, "StatefulSet").spec.template;
    const pod = { apiVersion: "v1", kind: "Pod", metadata: { ...metadata, name: "pod" }, spec };
    // The StatefulSet would add this volume.
    const claim = '"volumes":[{"name":"data","persistentVolumeClaim":{"claimName":"data"}},';
    const admit = (name: string) =>
      dryRun(JSON.stringify(pod).replace('"volumes":[', claim), `--namespace=${name}`);
    await admit(standard);
    const stricter = STANDARDS[STANDARDS.indexOf(standard) - 1];
    if (stricter !== undefined) await assert.rejects(admit(stricter), /violates PodSecurity/);
  }
  await dryRun(await render({}, "a".repeat(53)));
  done("the API server admits each variant, under its Pod Security Standard");
}

async function checkValues(): Promise<void> {
  for (const [values, message] of REFUSED) await assert.rejects(render(values), message);

  const text = await render(EVERYTHING);
  assert.equal(find(text, "Secret"), undefined);
  const config = parseToml(find(text, "ConfigMap").data["config.toml"]!);
  const { allowed_hosts, ...others } = EVERYTHING.config;
  assert.deepEqual({ ...config, ...others, accelerator: "kvm" }, { ...config });
  assert.ok(text.includes(`.svc.example.internal,${allowed_hosts.join()}"`));
  assert.equal(text.match(/scheme: HTTPS/g)?.length, 3);
  assert.equal(config["registry_auth_file"], "/run/secrets/registry-logins/.dockerconfigjson");
  assert.match(
    JSON.stringify(find(text, "StatefulSet")),
    /"mountPath":"\/run\/secrets\/registry-logins","readOnly":true}.*"secretName":"logins"/,
  );
  assert.match(JSON.stringify(find(text, "ServiceAccount")), /"example.com\/role":"puller"/);
  assert.doesNotMatch(
    await render({ registrySecret: null, serviceAccount: null }),
    /registry-logins/,
  );

  const monitor = await render({ metrics: { podMonitor: { enabled: true, labels: { a: "b" } } } });
  assert.match(
    JSON.stringify(find(monitor, "PodMonitor")),
    /"a":"b".*"templatecenter\/default\/test"/,
  );

  const toTemplate = async (values: object) =>
    find(await render(values), "StatefulSet").spec.template;
  const usual = await toTemplate({});
  for (const replicas of [0, 1, 2, 7]) assert.deepEqual(await toTemplate({ replicas }), usual);
  assert.notDeepEqual(await toTemplate({ config: { log_level: "debug" } }), usual);
  done("wrong values are refused; the configuration changes the pods, and the replicas do not");
}

export async function checkRendering(): Promise<void> {
  await checkVariants();
  await checkValues();
  await checkReleasedCharts();
}
