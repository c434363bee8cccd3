/**
 * The page with 2,000 rows in each list, and names as long as people make them. Templates, tags, jobs
 * and snapshots come from the daemon's services over a catalog in memory, and sandboxes from its
 * list of a cluster. The other lists are arrays.
 */
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, onTestFinished } from "vitest";
import {
  type ClusterListDeps,
  listCluster,
  listSummaries,
} from "../../src/daemon/control/sandboxes/cluster/cluster-list.ts";
import {
  CLUSTER,
  type Entry,
  type LoggedRequest,
  type SandboxFilter,
  type SandboxInfo,
  type Services,
  addCounters,
  formatPosition,
  sandboxMatcher,
  selectSandboxes,
} from "../../src/domain/index.ts";
import { artifactRecord, catalogServices, jobRecord } from "../support/catalog-services.ts";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import { anAccessToken, anAuditEntry } from "../support/fake-access.ts";
import { fakeGuests } from "../support/fake-guests.ts";
import { aGcReport, aJob, aRef, aSandbox } from "../support/fake-http-service.ts";
import { aSnapshot } from "../support/fake-snapshots.ts";
import { fakeWebhooks } from "../support/fake-webhooks.ts";
import { fakeNetworks, networkRecord } from "../support/networks.ts";
import { secretRecord } from "../support/secrets.ts";
import { type SiteChange, type UiSite, ago, composeLabels, serveUi } from "../support/ui-site.ts";

const ROWS = 2_000;
const GIB = 1024 ** 3;
const NODE = "node-b.example.org";

const many = <T>(make: (index: number) => T, length = ROWS): T[] =>
  Array.from({ length }, (_, index) => make(index));
const serial = (index: number): string => String(index).padStart(4, "0");
export const idOf = (prefix: string, index: number): string =>
  `${prefix}-${serial(index).padStart(24, "e")}`;
/** A search for `n0007` finds only row 7. */
export const nameOf = (index: number): string =>
  index % 3 === 0
    ? `n${serial(index)}`
    : `n${serial(index)}-integration-tests-of-the-payment-service-eu-west`;
const ownerOf = (index: number) =>
  index % 4 === 1 ? { project: "customer-success-engineering" } : {};
const imageOf = (index: number) =>
  `registry.example.org/platform/base-images/${nameOf(index)}:2026.11.20`;

/** Each group of ten has a compose project whose three containers are not adjacent. */
function createSandbox(index: number): SandboxInfo {
  const service = { 2: "web", 4: "database-migrations-runner", 6: "cache" }[index % 10];
  const project = `shop-${Math.floor(index / 10)}-review-of-the-new-checkout`;
  return aSandbox({
    sandbox_id: idOf("sb", index),
    name: nameOf(index),
    template_id: idOf("tpl", index % 7),
    node_id: index % 2 === 0 ? "node-a" : NODE,
    status: index % 5 === 3 ? "PAUSED" : "RUNNING",
    created_at: ago(100 + index),
    ports: Object.fromEntries(
      many((at) => [8_080 + at, { host: "127.0.0.1", port: 40_000 + at }], index % 6),
    ),
    egress: {
      secrets: [{ name: nameOf(1) }],
      rules: [{ action: "deny", host: "api.example.com" }],
    },
    ...(index % 7 === 5 && { forked_from: idOf("sb", 1) }),
    ...(index % 3 === 1 && { end_at: ago(-3_000) }),
    ...(service === undefined
      ? { ...ownerOf(index), labels: { "example.org/pull-request": nameOf(index), team: "web" } }
      : { labels: composeLabels(project, service) }),
  });
}

function createEntries(index: number): Entry[] {
  const times = { created_at: ago(100 + index), updated_at: ago(100 + index) };
  const entry = (kind: string, id: string, value: object) =>
    ({ owner: CLUSTER, kind, id, version: 1, value: { ...value, ...times } }) as Entry;
  const [template_id, snapshot, artifact_id] = [
    idOf("tpl", index),
    idOf("snap", index),
    idOf("rfs", index),
  ];
  const [display_name, job_id] = [
    nameOf(index),
    `${serial(index)}2d1e-8c1b-4b57-9a53-0d6d1f5ad001`,
  ];
  const step = {
    change_id: "1",
    template_id,
    actor: `token:${nameOf(1)}`,
    at: ago(9),
    asked_at: ago(9),
  };
  const earlier = { ...step, template_id: idOf("tpl", 1) };
  const shared = { display_name, origin_node_id: NODE };
  return [
    entry(
      "template",
      template_id,
      aSnapshot(template_id, {
        ...shared,
        kind: "template",
        origin_sandbox_id: "",
        parent_id: "",
        artifact_id,
        job_id,
        image_info: imageOf(index),
        labels: { "example.org/pull-request": display_name },
      }),
    ),
    entry("artifact", artifact_id, {
      ...artifactRecord(artifact_id),
      ext4_size_bytes: 10.2 * GIB,
      data_bytes: GIB / 3,
    }),
    entry(
      "template",
      snapshot,
      aSnapshot(snapshot, {
        ...shared,
        ...ownerOf(index),
        origin_sandbox_id: idOf("sb", index),
        parent_id: idOf("tpl", 0),
      }),
    ),
    entry("tag", display_name, { name: display_name, template_id, history: [earlier, step] }),
    entry(
      "job",
      job_id,
      jobRecord(job_id, {
        template_id,
        resource_id: template_id,
        source_image_ref: imageOf(index),
        ...(index % 2 === 1 && {
          status: "FAILED",
          error_message: `${imageOf(index)} was not found`,
        }),
      }),
    ),
  ];
}

function createRequest(index: number): LoggedRequest {
  const denial = {
    status: 403,
    error: "the rule #1 denies this request",
    rule: "#1",
    rule_text: "deny POST,DELETE uploads.eu-west-1.api.example.com/v1/organizations/*",
  };
  return {
    time: ago(ROWS - index),
    scheme: "https",
    host: "uploads.eu-west-1.api.example.com",
    method: "POST",
    path: `/v1/organizations/${nameOf(index)}/${"f0".repeat((index % 4) * 20)}`,
    status: 200,
    sent_bytes: 1_234,
    received_bytes: 456_789,
    secrets: ["PAYMENT_PROVIDER_PRODUCTION_API_KEY"],
    ...(index % 10 === 8 && denial),
  };
}

/** Counts what the nodes have sent for lists. */
export const sent = { sandboxes: 0 };

function listSandboxes(all: SandboxInfo[]): Pick<Services["sandboxes"], "list" | "listSummaries"> {
  const deps = {
    members: { self: "node-a", nodes: () => ["node-a", NODE] },
    inventory: {
      inOrder: (after) =>
        selectSandboxes(all, {}).items.filter(
          sandboxMatcher({ next_token: after && formatPosition(after) }),
        ),
      findSandboxes: (id) => all.filter(({ sandbox_id }) => sandbox_id === id),
      saved: { list: () => [] },
    } as Pick<ClusterListDeps["inventory"], "inOrder" | "findSandboxes">,
    whyBound: () => undefined,
    async pageOf(nodeId: string, filter: SandboxFilter) {
      const own = all.filter(({ node_id }) => node_id === nodeId);
      const page = selectSandboxes(own, filter);
      sent.sandboxes += page.items.length;
      return page;
    },
  } as unknown as ClusterListDeps;
  return {
    list: (filter = {}) => listCluster(deps, filter),
    listSummaries: (filter) => listSummaries(deps, filter),
  };
}

async function createChange(): Promise<SiteChange> {
  const { catalog, services: real } = await catalogServices();
  await catalog.merge(many(createEntries).flat());
  const hook = await fakeWebhooks.info("");
  const volume = await real.volumes.get("");
  const plan = aGcReport();
  const members = many(
    (index) => ({
      sandbox_id: idOf("sb", index),
      name: nameOf(index),
      created_at: ago(1),
      node_id: NODE,
      address: `10.88.0.${index + 2}`,
      aliases: [nameOf(index + 1)],
    }),
    250,
  );
  const rules = many(
    (index) => ({ action: "deny" as const, host: `${nameOf(index)}.example.com` }),
    20,
  );
  const secrets = many((index) =>
    secretRecord(nameOf(index), {
      hosts: many((at) => `api-${at}.eu-west-1.example.com`, 9),
      rules: rules.slice(8),
    }),
  );
  const volumes = many((index) => ({
    ...volume,
    name: nameOf(index),
    node_id: NODE,
    used_by: many(
      (at) => ({ sandbox_id: idOf("sb", at), path: "/data", read_only: true }),
      index === 1 ? ROWS : index % 2,
    ),
  }));
  const guests = fakeGuests();
  for (const name of many(nameOf)) guests.files.set(`/srv/many/${name}.json`, Buffer.from("{}"));
  return (service, sample) => {
    service.sandboxes.splice(0, 1, ...many(createSandbox));
    service.templates.push(...real.templates.list({ kind: "template", limit: 50 }).items);
    service.refs.push(
      ...many((index) =>
        aRef({ snapshot_id: idOf("tpl", 0), sandbox_id: idOf("sb", index), node_id: NODE }),
      ),
    );
    return {
      guests,
      webhooks: {
        ...fakeWebhooks,
        list: async () => ({
          items: many((index) => ({ ...hook, name: nameOf(index) })),
          unanswered: [],
        }),
      },
      templates: {
        list: (filter) => real.templates.list(filter),
        get: (id) => real.templates.get(id),
      },
      tags: real.tags,
      jobs: {
        list: (filter) => real.jobs.list(filter),
        get: (id) => real.jobs.get(id),
        log: async () => ({ items: [], read_to: "", unanswered: [] }),
      },
      snapshots: real.snapshots,
      artifacts: {
        get: (id) => real.artifacts.get(id),
        collectGarbage: async () => ({
          ...plan,
          items: many((index) => ({ ...plan.items[0]!, artifact_id: idOf("rfs", index) })),
          orphans: many((index) => ({ ...plan.orphans[0]!, name: nameOf(index) })),
        }),
      },
      sandboxes: {
        ...listSandboxes(service.sandboxes),
        listRequests: async () => many(createRequest),
      },
      volumes: {
        list: async () => ({ items: volumes }),
        get: async (name) => volumes.find((one) => one.name === name) ?? volume,
      },
      networks: fakeNetworks(
        many((index) => networkRecord(nameOf(index), { members: index === 1 ? members : [] })),
      ),
      secrets: {
        list: () => secrets,
        get: async (name) => secrets.find((one) => one.name === name) ?? secrets[0]!,
        listUsers: async () => ({
          items: many((index) => ({
            sandbox_id: idOf("sb", index),
            name: nameOf(index),
            node_id: NODE,
            status: "RUNNING",
            variables: ["KEY"],
            in_header: false,
          })),
        }),
      },
      accessTokens: {
        list: () => ({
          required: true,
          items: many((index) =>
            anAccessToken({
              token_id: serial(index).repeat(3),
              name: nameOf(index),
              ...ownerOf(index),
              created_by: `token:${imageOf(1).slice(0, 20)}`,
            }),
          ),
        }),
      },
      projects: {
        list: () =>
          many((index) => ({ name: nameOf(index), created_at: ago(1), created_by: "socket" })),
      },
      usage: {
        report: async ({ period = "total", project }) => ({
          since: ago(9),
          until: ago(0),
          period,
          unanswered: [],
          items: many((index) => ({
            project: nameOf(index),
            period_start: ago(9),
            ...addCounters({ sandbox_seconds: 9e7 }, {}),
          })).filter((row) => row.project === (project ?? row.project)),
        }),
      },
      audit: {
        async search({ limit = 0, next_token = "0" }) {
          const start = Number(next_token);
          const items = many(
            (at) =>
              anAuditEntry({
                actor: `token:${nameOf(start + at)}`,
                action: "POST /v1/sandboxes/{id}/networks/{network}",
                subject: idOf("sb", at),
                node_id: NODE,
                details: {
                  from: "2001:db8:85a3::8a2e:370:7334",
                  via: "node-a",
                  name: nameOf(start + at),
                },
              }),
            limit,
          );
          return { items, next_token: String(start + limit), read_to: "", unanswered: [] };
        },
      },
      status: {
        overview: () => ({
          ...sample.status.overview(),
          sandboxes: service.sandboxes.length,
          active_jobs: many((index) =>
            aJob({
              job_id: `${serial(index)}2d1e`,
              resource_id: idOf("tpl", index),
              source_image_ref: imageOf(index),
            }),
          ),
          attention: many((index) => ({
            subject: idOf("tpl", index),
            name: nameOf(index),
            kind: "template",
            since: ago(9),
            why: `${imageOf(index)} was not found`,
            next: "redo it",
          })),
        }),
      },
    };
  };
}

/** Serves the site before the tests of a file. `ui.problems` are those of the last opened page. */
export function useLargeSite() {
  let browser: Browser;
  const ui = {} as { site: UiSite; problems: string[] };

  beforeAll(async () => {
    ui.site = await serveUi("full", undefined, await createChange());
    browser = await chromium.launch(CHROMIUM);
  });
  afterAll(async () => {
    await browser?.close();
    await ui.site?.close();
  });

  async function open(path: string): Promise<Page> {
    const page = await browser.newPage({
      baseURL: ui.site.url,
      viewport: { width: 1280, height: 900 },
    });
    onTestFinished(() => page.close());
    ui.problems = watchPage(page);
    await page.goto(path);
    return page;
  }

  return { ui, open };
}
