/**
 * Gives a template a variant for each architecture that one of its nodes prefers: within its own
 * job, and later for nodes that join. The template names a variant before that exists, so any node
 * can continue the work, and a variant that no template names is garbage.
 */
import {
  type JobRecord,
  type RegistryCredentials,
  SCANNED_PER_TURN,
  type TemplateRecord,
  type Variant,
  awaitsRestore,
  candidateOrder,
  errorText,
  expectedDeadlineMs,
  getArchitecture,
  getPreferredArchitecture,
  isActiveJob,
  isAppError,
  isInService,
  listDecidingNodes,
  listVariantIds,
  newJobId,
  newTemplateId,
  pickFields,
  projectField,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listTemplateJobs } from "../jobs/find-jobs.ts";
import { jobEnd } from "../jobs/job-end.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { pendingJob } from "../jobs/job-record.ts";
import { listReplicas, templateIds } from "../records/records.ts";
import { RESYNC_MS, RETRY, WorkQueue } from "../../../system/work/work-queue.ts";
import { listCandidates } from "./platforms.ts";
import type { SourceAccess, StageImageDeps } from "./stage-images.ts";
import { addVariantSource } from "./variant-source.ts";

export interface VariantDeps
  extends StageImageDeps, NodeDeps<"clock" | "random" | "catalog" | "nodes" | "queues"> {
  readonly jobLog: Pick<JobLog, "append">;
  readonly jobDeadlineMs: number;
  readonly dropScratch: (jobId: string) => Promise<void>;
  readonly keepCredentials: (jobId: string, credentials: RegistryCredentials) => void;
}

/** The share of its remaining time for which a job waits. Its variants continue after that. */
const AWAITED_SHARE = 0.8;

export class Variants {
  readonly #deps: VariantDeps;

  constructor(deps: VariantDeps) {
    this.#deps = deps;
  }

  /**
   * Runs before the template gets its name and tags, so that these change for all nodes at once. A
   * variant's failure does not fail the job. A redo repeats the variants that have failed.
   */
  async completeForJob(job: JobRecord, access: SourceAccess): Promise<void> {
    const { records, catalog, clock, jobLog } = this.#deps;
    const template = records.get("template", job.template_id);
    if (template?.variants === undefined) return;
    if (!listReplicas(catalog, job.template_id).some(({ status }) => status === "READY")) return;
    const say = (text: string) => jobLog.append(job.job_id, "info", text);
    for (const architecture of this.#listMissing(template, job.operation === "REDO")) {
      const deadlineMs = expectedDeadlineMs(records.get("job", job.job_id) ?? job);
      const waitMs = Math.max(0, AWAITED_SHARE * (deadlineMs - clock.now()));
      const error = await this.#make(template, architecture, access, waitMs, say).catch(errorText);
      access.signal.throwIfAborted();
      if (error !== undefined)
        jobLog.append(
          job.job_id,
          "warn",
          `the template has no variant for ${architecture}: ${error}`,
        );
    }
  }

  /** @param remove deletes a variant with its jobs */
  start(remove: (id: string) => Promise<unknown>): WorkQueue {
    const { queues, records, catalog, nodes, jobDeadlineMs } = this.#deps;
    const seen = new Set<string>();
    const onNode = (id: string) => {
      const node = nodes.get(id);
      if (node?.healthy !== true || seen.has(getPreferredArchitecture(node))) return;
      if (seen.add(getPreferredArchitecture(node)).size > 1) queue.addAll();
    };
    onNode(nodes.self);
    const queue: WorkQueue = queues.start({
      name: "variants",
      resyncMs: RESYNC_MS,
      waitsForResync: true,
      keysPerTurn: SCANNED_PER_TURN,
      // Thousands of jobs at once would delay the variants of new templates.
      concurrency: 2,
      retry: RETRY.bulk,
      findProject: (id) => records.get("template", id)?.project,
      watch: () => [
        nodes.onChange(onNode),
        catalog.subscribe(({ kind, owner }) => kind === "node" && onNode(owner)),
      ],
      list: () => this.#listCandidates(),
      isDue: (id) => this.#isDue(id),
      run: async (id, signal) => {
        const parentId = this.#findParentId(id);
        if (parentId !== undefined) {
          if (!listVariantIds(await records.read("template", parentId)).includes(id))
            await remove(id);
          return;
        }
        const template = await records.read("template", id);
        if (template === undefined) return;
        for (const architecture of this.#listMissing(template, false)) {
          await this.#make(
            template,
            architecture,
            { signal, credentials: undefined },
            jobDeadlineMs,
          );
        }
      },
    });
    return queue;
  }

  /** In a cluster of one architecture, this lists nothing. */
  *#listCandidates(): Iterable<string | undefined> {
    const { records, nodes } = this.#deps;
    const preferred = [...new Set(nodes.all().map(getPreferredArchitecture))];
    const isOrphan = ({ variant_of, template_id }: JobRecord | TemplateRecord) =>
      variant_of !== undefined &&
      !listVariantIds(records.get("template", variant_of)).includes(template_id);
    yield* templateIds(
      records,
      (record) => isOrphan(record) || preferred.some((name) => this.#lacks(record, name, false)),
    );
    for (const job of records.list("job")) yield isOrphan(job) ? job.template_id : undefined;
  }

  #findParentId(id: string): string | undefined {
    const { records } = this.#deps;
    return (records.get("template", id) ?? listTemplateJobs(records, id).at(-1))?.variant_of;
  }

  #isDue(id: string): boolean {
    const { records, nodes } = this.#deps;
    const healthy = nodes.all().flatMap((node) => (node.healthy ? node.node_id : []));
    if (candidateOrder(id, healthy)[0] !== nodes.self) return false;
    const template = records.get("template", id);
    if (this.#findParentId(id) !== undefined) return true;
    return (
      template !== undefined &&
      isInService(template) &&
      this.#listMissing(template, false).length > 0
    );
  }

  #lacks({ variants, request }: TemplateRecord, architecture: string, retries: boolean): boolean {
    if (variants === undefined || architecture === getArchitecture(request)) return false;
    const { template_id = "", error } = variants[architecture] ?? {};
    const variant = this.#deps.records.get("template", template_id);
    return !isInService(variant) && !awaitsRestore(variant) && (error === undefined || retries);
  }

  #listMissing(template: TemplateRecord, retries: boolean): string[] {
    const [all, scope] = [this.#deps.nodes.all(), template.distribution_scope];
    const preferred = listDecidingNodes(all, scope).map(getPreferredArchitecture);
    return listCandidates(all, scope).filter(
      (name) => preferred.includes(name) && this.#lacks(template, name, retries),
    );
  }

  /** @returns why there is no such variant @throws AppError for a cause that may pass */
  async #make(
    template: TemplateRecord,
    architecture: string,
    access: SourceAccess,
    waitMs: number,
    say?: (text: string) => void,
  ): Promise<string | undefined> {
    const { records } = this.#deps;
    const before = template.variants?.[architecture];
    const isBegun = before?.job_id !== undefined && before.error === undefined;
    const named = isBegun
      ? before
      : await this.#name(template, architecture, before, {
          template_id: newTemplateId(this.#deps.random),
          job_id: newJobId(this.#deps.random),
        });
    const { template_id, job_id } = named ?? {};
    if (template_id === undefined || job_id === undefined) return named?.error;
    const variant = await records.read("template", template_id);
    let job = await records.read("job", variant?.job_id ?? job_id);
    try {
      if (variant === undefined)
        job ??= await this.#submit(
          template,
          { template_id, job_id, platform: architecture },
          access,
        );
    } catch (cause) {
      if (!isAppError(cause) || cause.row.retryable || access.signal.aborted) throw cause;
      await this.#name(template, architecture, named, { error: errorText(cause) });
      return errorText(cause);
    }
    if (job !== undefined) {
      say?.(`job ${job.job_id} makes the variant for ${architecture}`);
      job = await jobEnd(this.#deps, job, waitMs, access.signal);
      if (isActiveJob(job)) return "its job continues";
    }
    const made = await records.read("template", template_id);
    if (isInService(made) || awaitsRestore(made)) return undefined;
    const error = job?.error_message || made?.last_error || "its job has failed";
    await this.#name(template, architecture, named, { template_id, job_id, error });
    return error;
  }

  /** Replaces the template's entry, unless another node has done so. Returns the valid entry. */
  async #name(
    { template_id }: TemplateRecord,
    architecture: string,
    before: Variant | undefined,
    next: Variant,
  ) {
    const stored = await this.#deps.records.update("template", template_id, (current) =>
      current === undefined ||
      current.status === "DELETING" ||
      current.variants?.[architecture]?.job_id !== before?.job_id
        ? undefined
        : { ...current, variants: { ...current.variants, [architecture]: next } },
    );
    return stored?.status === "DELETING" ? undefined : stored?.variants?.[architecture];
  }

  async #submit(
    template: TemplateRecord,
    own: { template_id: string; job_id: string; platform: string },
    access: SourceAccess,
  ) {
    const {
      records,
      nodes,
      clock,
      random,
      jobDeadlineMs: limitMs,
      scratchDir,
      dropScratch,
      keepCredentials,
    } = this.#deps;
    const empty = pendingJob(
      { node: nodes.self, nowMs: clock.now(), limitMs },
      {
        ...own,
        ...projectField(template),
        ...pickFields(template, ["purpose"]),
        variant_of: template.template_id,
        request_id: own.job_id,
        resource_type: "template",
        resource_id: own.template_id,
        operation: "CREATE",
        instance_type: template.instance_type,
        phase: "PULLING",
      },
    );
    const scratch = `inspect-${random.uuid()}`;
    const deps = { ...this.#deps, scratchDir: () => scratchDir(scratch) };
    const job = await addVariantSource(deps, template, { ...empty, ...own }, access).finally(() =>
      dropScratch(scratch),
    );
    if (access.credentials) keepCredentials(job.job_id, access.credentials);
    return records.update("job", job.job_id, (current) => (current ? undefined : job));
  }
}
