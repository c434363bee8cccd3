/**
 * Defines the live regions of pages, each with its rendering and the events that update it. Pages
 * and their streams use the same regions, so they always agree.
 */
import { LIMITS, isAppError } from "../../domain/index.ts";
import type {
  ChangeEvent,
  JobInfo,
  Services,
  TagRecord,
  TemplateInfo,
} from "../../domain/index.ts";
import { count } from "../frame/format.ts";
import type { Html } from "../frame/html.ts";
import { jobProgress } from "../fragments/job-progress.ts";
import { jobRow } from "../fragments/job-row.ts";
import { replicaTable } from "../fragments/replica-table.ts";
import { templateRow } from "../fragments/template-row.ts";
import { activeJobs, attentionList, recentTemplates, tiles } from "../fragments/overview-parts.ts";
import { jobFacts, jobHead } from "../fragments/job-head.ts";
import {
  divergenceList,
  leaderTable,
  memberTable,
  quorumCard,
  sessionTable,
  swarmList,
} from "../fragments/cluster-parts.ts";
import { clusterSentence, findLeader } from "../models/cluster.ts";
import { compatSentence } from "../models/compat.ts";
import { healthStrip } from "../fragments/health-strip.ts";
import { tokenTable } from "../fragments/token-table.ts";
import { emulationNotice } from "../fragments/accelerators.ts";
import { nodeCard, nodeFacts } from "../fragments/node-facts.ts";
import { snapshotTopic, snapshotsTopic } from "./snapshot-topics.ts";
import { templateSwarm } from "../fragments/swarm-bars.ts";
import { templateTags } from "../fragments/tag-parts.ts";
import { tagBody } from "../pages/tags.ts";
import type { Region, Topic } from "./topic.ts";
import { templateFacts, templateHead } from "../fragments/template-head.ts";
import { jobSentence, templateSentence } from "../models/templates.ts";
import { createNames, findTemplate, nameOfTemplate } from "./names.ts";

/** Returns the job, or undefined if it does not exist. */
export function findJob(services: Services, id: string): JobInfo | undefined {
  if (id === "") return undefined;
  try {
    return services.jobs.get(id);
  } catch (error) {
    if (isAppError(error)) return undefined;
    throw error;
  }
}

/** Returns the leadership of the template. A project's visitors don't see the cluster. */
export function findVisibleLeader(services: Services, template: TemplateInfo) {
  try {
    return findLeader(services.cluster.view(), template);
  } catch (error) {
    if (isAppError(error, "forbidden")) return undefined;
    throw error;
  }
}

/** Returns the current name of the job's template or snapshot, blank if it has none. */
export const nameOfJob =
  (services: Services) =>
  (job: JobInfo): string =>
    nameOfTemplate(services)(job.resource_id) || (job.display_name ?? "");

/** Returns the tag, or undefined if it does not exist. */
export function findTag(services: Services, name: string): TagRecord | undefined {
  try {
    return services.tags.get(name);
  } catch (error) {
    if (isAppError(error)) return undefined;
    throw error;
  }
}

/** Returns every tag, including names of templates. */
export function allTags(services: Services): TagRecord[] {
  const all: TagRecord[] = [];
  let page = services.tags.list({ limit: LIMITS.pageMax });
  all.push(...page.items);
  while (page.next_token !== undefined) {
    page = services.tags.list({ limit: LIMITS.pageMax, next_token: page.next_token });
    all.push(...page.items);
  }
  return all;
}

const isJobEvent = (event: ChangeEvent): boolean =>
  event.type === "job" || event.type === "job-progress";

/** A list of sandboxes asks every node and measures its guests, so it is loaded less often. */
const SANDBOX_LIST_MS = 3_000;

const emulationRegion = (services: Services): Region => ({
  id: "emulation",
  render: () => emulationNotice(services.nodes.list()),
});

function overviewTopic(services: Services): Topic {
  const all: Record<string, Region> = {
    tiles: { id: "tiles", render: () => tiles(services.status.overview()) },
    attention: { id: "attention", render: (now) => attentionList(services.status.overview(), now) },
    health: { id: "cluster-health", render: (now) => healthStrip(services.cluster.view(), now) },
    active: {
      id: "active-jobs",
      render: (now) => activeJobs(services.status.overview().active_jobs, nameOfJob(services), now),
    },
    recent: {
      id: "recent-templates",
      render: (now) =>
        recentTemplates(
          services.templates.list({ limit: 8, kind: "template" }).items,
          (template) => findJob(services, template.job_id),
          now,
        ),
    },
  };
  const pick = (...names: string[]): Region[] => names.flatMap((name) => all[name] ?? []);
  return {
    touched: (event) => {
      if (event.type === "job-progress") return pick("active", "recent");
      if (event.type === "cluster") return pick("health", "attention");
      if (event.type === "resnapshot") return pick("attention");
      if (event.type === "sandbox") return pick("tiles");
      if (["job-log", "artifact", "swarm"].includes(event.type)) return [];
      const regions = pick("tiles", "attention", "active", "recent");
      return event.type === "node" ? [...regions, emulationRegion(services)] : regions;
    },
    refetch: ({ type }) => (type === "sandbox" ? "sandboxes-changed" : undefined),
    refetchMs: SANDBOX_LIST_MS,
    logJob: undefined,
    sentence: () => {
      const waiting = services.status.overview().attention.length;
      return waiting === 0
        ? "Nothing needs your attention."
        : `${count(waiting, "thing needs", "things need")} your attention.`;
    },
  };
}

function templatesTopic(services: Services): Topic {
  const row = (id: string): Region => ({
    id: `template-row-${id}`,
    render: (now) => {
      const template = findTemplate(services, id);
      if (template === undefined) return undefined;
      return templateRow(template, findJob(services, template.job_id), now);
    },
  });
  return {
    touched: (event) => {
      if (isJobEvent(event)) {
        const template = findJob(services, event.subject)?.template_id;
        return template === undefined ? [] : [row(template)];
      }
      return event.type === "template" || event.type === "replica" ? [row(event.subject)] : [];
    },
    refetch: (event) =>
      event.type === "template" || event.type === "job" ? "templates-changed" : undefined,
    logJob: undefined,
    sentence: () => "",
  };
}

function jobsTopic(services: Services): Topic {
  return {
    touched: (event) =>
      isJobEvent(event)
        ? [
            {
              id: `job-row-${event.subject}`,
              render: (now) => {
                const job = findJob(services, event.subject);
                return job && jobRow(job, nameOfJob(services)(job), now);
              },
            },
          ]
        : [],
    refetch: (event) => (event.type === "job" ? "jobs-changed" : undefined),
    logJob: undefined,
    sentence: () => "",
  };
}

function templateTopic(services: Services, id: string): Topic {
  const current = () => findTemplate(services, id);
  const findTemplateJob = () => findJob(services, current()?.job_id ?? "");
  const of = (name: string, render: (template: TemplateInfo, now: number) => Html | undefined) => ({
    id: `${name}-${id}`,
    render: (now: number) => {
      const template = current();
      return template === undefined ? undefined : render(template, now);
    },
  });
  const head = of("template-head", (template, now) =>
    templateHead(template, findTemplateJob(), now),
  );
  const factList = of("template-facts", (template, now) =>
    templateFacts(template, findTemplateJob(), findVisibleLeader(services, template), now),
  );
  const swarm = of("swarm", (template) =>
    templateSwarm(template, findTemplateJob(), services.artifacts.swarms()),
  );
  const replicas = of("replicas", (template) => replicaTable(template, findTemplateJob()));
  const tags = of("tags", (template, now) =>
    templateTags(template, allTags(services), (other) => findTemplate(services, other), now),
  );
  const progress = (): Region[] => {
    const job = findTemplateJob();
    if (job === undefined) return [];
    return [{ id: `progress-${job.job_id}`, render: (now) => jobProgress(job, now) }];
  };
  return {
    touched: (event) => {
      const mine = event.subject === id || findJob(services, event.subject)?.template_id === id;
      if (event.type === "job-progress") return mine ? [head, ...progress()] : [];
      if (event.type === "job") return mine ? [head, factList, replicas, swarm, ...progress()] : [];
      if (event.type === "tag") return [tags];
      if (event.type === "artifact") return [factList];
      if (event.type === "cluster") return [factList];
      if (event.type === "swarm") return event.subject === current()?.artifact_id ? [swarm] : [];
      return mine && event.type !== "job-log" ? [head, factList, replicas, swarm] : [];
    },
    refetch: () => undefined,
    get logJob() {
      return current()?.job_id || undefined;
    },
    sentence: (now) => {
      const template = current();
      return template === undefined ? "" : templateSentence(template, findTemplateJob(), now);
    },
  };
}

/** The page loads this part again, because it also depends on the templates. */
const tagsTopic = (): Topic => ({
  touched: () => [],
  refetch: ({ type }) => (["tag", "template"].includes(type) ? "tags-changed" : undefined),
  logJob: undefined,
  sentence: () => "",
});

function tagTopic(services: Services, name: string): Topic {
  const region: Region = {
    id: `tag-${name}`,
    render: (now) => {
      const tag = findTag(services, name);
      return tag === undefined ? undefined : tagBody(tag, (id) => findTemplate(services, id), now);
    },
  };
  return {
    touched: ({ type, subject }) => (type === "tag" && subject === name ? [region] : []),
    refetch: () => undefined,
    logJob: undefined,
    sentence: () => {
      const tag = findTag(services, name);
      return tag === undefined ? "" : `Tag ${name} points to ${tag.template_id}.`;
    },
  };
}

function jobTopic(services: Services, id: string): Topic {
  const of = (name: string, render: (job: JobInfo, now: number) => Html): Region => ({
    id: `${name}-${id}`,
    render: (now) => {
      const job = findJob(services, id);
      return job === undefined ? undefined : render(job, now);
    },
  });
  const head = of("job-head", jobHead);
  const progress = of("progress", jobProgress);
  const factList = of("job-facts", jobFacts);
  return {
    touched: (event) => {
      if (!isJobEvent(event) || event.subject !== id) return [];
      return event.type === "job" ? [head, progress, factList] : [progress, head];
    },
    refetch: () => undefined,
    logJob: id,
    sentence: (now) => {
      const job = findJob(services, id);
      return job === undefined ? "" : jobSentence(job, now);
    },
  };
}

function nodeTopic(services: Services, id: string): Topic {
  const facts: Region = {
    id: `node-facts-${id}`,
    render: (now) => nodeFacts(services.nodes.get(id), now),
  };
  const changesSandboxes = ({ type, node_id = services.nodeId }: ChangeEvent): boolean =>
    type === "sandbox" ? node_id === id : type === "cluster";
  return {
    touched: (event) => (event.type === "node" && event.subject === id ? [facts] : []),
    refetch: (event) => (changesSandboxes(event) ? "sandboxes-changed" : undefined),
    refetchMs: SANDBOX_LIST_MS,
    logJob: undefined,
    sentence: () => "",
  };
}

function nodesTopic(services: Services): Topic {
  return {
    touched: (event) =>
      event.type === "node"
        ? [
            {
              id: `node-card-${event.subject}`,
              render: (now) => nodeCard(services.nodes.get(event.subject), now),
            },
            emulationRegion(services),
          ]
        : [],
    refetch: ({ type }) => (type === "node" ? "nodes-changed" : undefined),
    logJob: undefined,
    sentence: () => "",
  };
}

function clusterTopic(services: Services): Topic {
  const parts: readonly Region[] = [
    { id: "quorum", render: () => quorumCard(services.cluster.view()) },
    { id: "members", render: (now) => memberTable(services.cluster.view(), now) },
    {
      id: "leaders",
      render: (now) => leaderTable(services.cluster.view(), createNames(services), now),
    },
    { id: "divergence", render: (now) => divergenceList(services.cluster.view(), now) },
    { id: "tokens", render: (now) => tokenTable(services.cluster.view(), now) },
    { id: "sessions", render: () => sessionTable(services.cluster.view()) },
  ];
  const swarms: Region = { id: "swarms", render: () => swarmList(services.artifacts.swarms()) };
  return {
    touched: (event) => {
      if (event.type === "swarm") return [swarms];
      return ["cluster", "node", "replica"].includes(event.type) ? parts : [];
    },
    refetch: () => undefined,
    logJob: undefined,
    sentence: () => clusterSentence(services.cluster.view()),
  };
}

/** The page loads this part again, because a single event does not show which cells change. */
const COMPAT_EVENTS = new Set(["template", "replica", "node", "cluster", "resnapshot"]);

function compatTopic(services: Services): Topic {
  return {
    touched: () => [],
    refetch: ({ type }) => (COMPAT_EVENTS.has(type) ? "compat-changed" : undefined),
    logJob: undefined,
    sentence: () => compatSentence(services.compat.matrix({ limit: 1 }).summary),
  };
}

/** Lets the page load a part again, because that depends on its visitor. */
const refetchTopic = (type: ChangeEvent["type"], name: string, id?: string): Topic => ({
  touched: () => [],
  refetch: (event) =>
    event.type === type && (id === undefined || event.subject === id) ? name : undefined,
  logJob: undefined,
  sentence: () => "",
});

/** Returns the topic of that name, such as `jobs` or `template:tpl-…`, or undefined. */
export function findTopic(services: Services, name: string): Topic | undefined {
  const [kind = "", id = ""] = name.split(":", 2);
  switch (kind) {
    case "overview":
      return overviewTopic(services);
    case "templates":
      return templatesTopic(services);
    case "template":
      return templateTopic(services, id);
    case "tags":
      return tagsTopic();
    case "tag":
      return tagTopic(services, id);
    case "snapshots":
      return snapshotsTopic();
    case "snapshot":
      return snapshotTopic(services, id);
    case "sandboxes":
      return { ...refetchTopic("sandbox", "sandboxes-changed"), refetchMs: SANDBOX_LIST_MS };
    case "sandbox":
      return refetchTopic("sandbox", "sandbox-changed", id);
    case "jobs":
      return jobsTopic(services);
    case "job":
      return jobTopic(services, id);
    case "cluster":
      return clusterTopic(services);
    case "compat":
      return compatTopic(services);
    case "nodes":
      return nodesTopic(services);
    case "node":
      return nodeTopic(services, id);
    default:
      return undefined;
  }
}
