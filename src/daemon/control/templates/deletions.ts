/**
 * Deletes templates and snapshots. Every reason against a deletion is checked inside the change
 * that claims the record, or after all nodes have stopped giving new refs. A simultaneous use
 * therefore either prevents the deletion or is refused. If a node dies during a deletion, another
 * one continues it.
 */
import {
  JOBS_BY_TEMPLATE,
  AppError,
  CLUSTER,
  type DeletionClaim,
  type JobRecord,
  KeyedLock,
  type Loss,
  SCANNED_PER_TURN,
  type TemplateRecord,
  type TemplateService,
  assertClaimable,
  assertNoTagLost,
  assertUnprotected,
  claimDeletion,
  errorText,
  isActiveJob,
  isAppError,
  liftDeletion,
  listVariantIds,
  stillInUse,
  timestampNow,
} from "../../../domain/index.ts";
import type { Artifacts } from "../artifacts/artifacts.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { CancelJob } from "../jobs/job-cancel.ts";
import type { Leaderships } from "../records/leaderships.ts";
import type { Nodes } from "../records/nodes.ts";
import { DELETE, UNCHANGED, templateIds } from "../records/records.ts";
import { listRefFacts, type RefFactDeps } from "../refs/ref-facts.ts";
import type { ClusterRefs } from "../refs/ref-rpc.ts";
import type { WorkKind } from "../../../system/work/work-queue.ts";
import { endLateRecord } from "./late-records.ts";
import { listLostTags } from "./lost-tags.ts";
import { dropForgottenTags } from "./tags.ts";

export interface DeletionDeps
  extends
    Omit<RefFactDeps, "isUp">,
    NodeDeps<"clock" | "random" | "log" | "catalog" | "records" | "isUp" | "catchUp"> {
  readonly nodes: Pick<Nodes, "self" | "isMember" | "all">;
  readonly templates: Pick<TemplateService, "get">;
  readonly clusterRefs: Pick<ClusterRefs, "find" | "fence" | "unfence">;
  readonly replicas: { settled(templateId: string): Promise<void> };
  readonly artifacts: Pick<Artifacts, "release">;
  readonly leaderships: Pick<Leaderships, "use">;
  readonly cancelJob: CancelJob;
}

export interface RemoveOptions {
  /** Also cancels jobs that are still building it, and gives up its tags. Never overrides sandboxes. */
  readonly force: boolean;
  readonly actor: string;
  /** The caller's project, whose `force` gives up only its own tags. */
  readonly project?: string | undefined;
  /** The qualified tags and names of images that the user gives up. */
  readonly named?: readonly string[];
  /** Called again inside the claiming change. Throws the reason to keep the template. */
  readonly mayGo?: (current: TemplateRecord) => void;
}

export interface Deletions {
  /**
   * @param idOrName a template or a snapshot; its kind determines the checks
   * @throws AppError template_not_found, template_in_use, snapshot_in_use,
   * template_attempt_in_progress, template_protected (forced or not), peer_unreachable (a node that
   * may have a ref does not respond)
   */
  remove(idOrName: string, options: RemoveOptions): Promise<{ template_id: string }>;
  readonly assertDeletable: TemplateService["assertDeletable"];
  /** Finishes deletions whose node has died, and ends templates that have outlived their job. */
  readonly unfinished: WorkKind;
}

export function createDeletions(deps: DeletionDeps): Deletions {
  return new ClusterDeletions(deps);
}

class ClusterDeletions implements Deletions {
  readonly #deps: DeletionDeps;
  readonly #perTemplate = new KeyedLock();
  /** Claims that this process is carrying out. */
  readonly #atWork = new Set<string>();
  readonly unfinished: WorkKind = {
    name: "deletions",
    resyncMs: 5_000,
    // A node that has just started takes other nodes for down, and would not ask them for refs.
    waitsForResync: true,
    keysPerTurn: SCANNED_PER_TURN,
    list: () =>
      templateIds(
        this.#deps.records,
        ({ status }) => status === "DELETING" || status === "PENDING",
      ),
    run: (id) => this.#resume(id),
  };

  constructor(deps: DeletionDeps) {
    this.#deps = deps;
  }

  async remove(idOrName: string, options: RemoveOptions): Promise<{ template_id: string }> {
    if (await this.#dropUnreadable(idOrName)) return { template_id: idOrName };
    const { template_id } = this.#requireWhole(idOrName);
    await this.#perTemplate.run(template_id, () => this.#remove(template_id, options));
    return { template_id };
  }

  assertDeletable(idOrName: string): void {
    const { template_id: id } = this.#requireWhole(idOrName);
    const record = this.#deps.records.get("template", id);
    assertUnprotected(record);
    const active = this.#jobs(id).find(isActiveJob);
    if (active !== undefined) throw beingMade(id, active.job_id);
    if (record !== undefined) assertClaimable(record, (deletion) => this.#isAtWork(deletion));
  }

  /** @throws AppError template_not_found, template_in_use for a variant */
  #requireWhole(idOrName: string): { template_id: string } {
    const { template_id, variant_of = "" } = this.#deps.templates.get(idOrName);
    if (!listVariantIds(this.#deps.records.get("template", variant_of)).includes(template_id))
      return { template_id };
    throw new AppError(
      "template_in_use",
      `${template_id} is a variant of ${variant_of}, and is deleted with that template`,
    );
  }

  /**
   * Drops a record that this node can't read. If a quorum still has the record, returns false and
   * it is deleted the usual way.
   */
  async #dropUnreadable(templateId: string): Promise<boolean> {
    const { catalog, records } = this.#deps;
    if (catalog.quarantinedRow("template", templateId) === undefined) return false;
    const known = await records.read("template", templateId);
    return known === undefined && (await catalog.dropQuarantined("template", templateId));
  }

  async #resume(template_id: string): Promise<void> {
    const { records, log } = this.#deps;
    const seen = records.get("template", template_id);
    if (seen?.status === "PENDING") await endLateRecord(this.#deps, seen, () => this.#newClaim());
    const template = records.get("template", template_id);
    if (template?.status !== "DELETING" || this.#isAtWork(template.deletion)) return;
    try {
      await this.#perTemplate.run(template_id, () => this.#takeOver(template));
    } catch (error) {
      if (!isAppError(error, "template_in_use") && !isAppError(error, "snapshot_in_use"))
        throw error;
      log.info("a deletion was cancelled", { template_id, reason: errorText(error) });
    }
  }

  async #remove(templateId: string, options: RemoveOptions): Promise<void> {
    const info = this.#deps.templates.get(templateId);
    // Protection also holds for forced deletions, and is checked before anything is changed.
    assertUnprotected(await this.#deps.records.read("template", templateId));
    if (info.status !== "FAILED") await this.#assertUnused(info);
    for (const template_id of listVariantIds(this.#deps.records.get("template", templateId)))
      await this.#assertUnused({ ...info, template_id });
    await this.#assertKeepsTags(templateId, options);
    const known = this.#jobs(templateId);
    await this.#endJobs(templateId, options);
    const claim = this.#newClaim();
    await this.#working(claim, async () => {
      const claimed = await this.#claim(templateId, claim, options);
      if (claimed === undefined)
        await this.#dropRest(templateId, await this.#dropBuilds(templateId, known));
      else await this.#carryOut(claimed, claim, options);
    });
  }

  async #takeOver(seen: TemplateRecord): Promise<void> {
    const { leaderships, nodes, records } = this.#deps;
    const claim = this.#newClaim();
    const work = () =>
      this.#working(claim, async () => {
        const taken = await records.update("template", seen.template_id, (current) =>
          current?.status === "DELETING" && current.deletion?.id === seen.deletion?.id
            ? claimDeletion(current, claim, () => false)
            : undefined,
        );
        if (taken?.deletion?.id === claim.id) await this.#carryOut(taken, claim);
      });
    // While this node is up, no other node takes over its deletions.
    if (seen.deletion?.node_id === nodes.self) await work();
    else await leaderships.use(seen.template_id, work);
  }

  #newClaim(): DeletionClaim {
    const { random, nodes, clock } = this.#deps;
    return { id: random.uuid(), node_id: nodes.self, at: timestampNow(clock) };
  }

  async #working(claim: DeletionClaim, work: () => Promise<void>): Promise<void> {
    this.#atWork.add(claim.id);
    try {
      await work();
    } finally {
      this.#atWork.delete(claim.id);
    }
  }

  #isAtWork(deletion: TemplateRecord["deletion"]): boolean {
    if (deletion === undefined) return false;
    const { nodes, isUp } = this.#deps;
    if (deletion.node_id === nodes.self) return this.#atWork.has(deletion.id);
    return nodes.isMember(deletion.node_id) && isUp(deletion.node_id);
  }

  /** @throws AppError template_attempt_in_progress unless forced; then the jobs are cancelled */
  async #endJobs(templateId: string, { force, actor }: RemoveOptions): Promise<void> {
    for (const job of this.#jobs(templateId).filter(isActiveJob)) {
      if (!force) throw beingMade(templateId, job.job_id);
      await this.#deps.cancelJob(job.job_id, actor).catch((error: unknown) => {
        if (!isAppError(error, "job_not_active") && !isAppError(error, "job_not_found")) {
          throw error;
        }
      });
    }
  }

  #jobs(templateId: string) {
    return this.#deps.records.index(JOBS_BY_TEMPLATE).list(templateId);
  }

  /**
   * Claims the record. Returns undefined if there are only jobs. A new job first writes its own
   * record and then its id to the template's record. The job named there is therefore read from a
   * quorum, and the claim holds only while the record names no other job.
   */
  async #claim(
    templateId: string,
    claim: DeletionClaim,
    options: RemoveOptions,
  ): Promise<TemplateRecord | undefined> {
    const { records } = this.#deps;
    for (;;) {
      const jobId = records.get("template", templateId)?.job_id ?? "";
      const job = jobId === "" ? undefined : await records.read("job", jobId);
      if (job !== undefined && isActiveJob(job)) {
        await this.#endJobs(templateId, options);
        const after = records.get("job", jobId);
        if (after !== undefined && isActiveJob(after)) throw beingMade(templateId, jobId);
      }
      const claimed = await records.update("template", templateId, (current) => {
        if (current === undefined || (current.job_id ?? "") !== jobId) return undefined;
        if (current.deletion?.id !== claim.id) options.mayGo?.(current);
        return claimDeletion(current, claim, (deletion) => this.#isAtWork(deletion));
      });
      if (claimed === undefined || claimed.deletion?.id === claim.id) return claimed;
    }
  }

  /**
   * @param isFinal also looks for tags that this node has not heard of yet
   * @throws AppError template_in_use, snapshot_in_use
   */
  async #assertKeepsTags(id: string, options: RemoveOptions, isFinal = false): Promise<void> {
    const { records, catchUp } = this.#deps;
    const { force, project, named } = options;
    const template = records.get("template", id);
    if (template === undefined || template.variant_of !== undefined) return;
    const isForced = (tag: Loss) => force && (project === undefined || tag.project === project);
    const listLost = () => listLostTags(records, template, named).filter((tag) => !isForced(tag));
    // Another node may just have moved a tag.
    if (isFinal || listLost().length > 0) await catchUp();
    assertNoTagLost(template, listLost(), project);
  }

  /** @param options absent for a deletion that another node has begun, and has checked the tags for */
  async #carryOut(
    template: TemplateRecord,
    claim: DeletionClaim,
    options?: RemoveOptions,
  ): Promise<void> {
    const { catalog, clusterRefs } = this.#deps;
    const { template_id: id } = template;
    const version = catalog.get(CLUSTER, "template", id)?.version;
    const holders = this.#holders(template);
    try {
      const refs = await clusterRefs.fence(id, holders, version);
      // A FAILED template has no replica that a sandbox could use.
      if (template.deletion?.from_status !== "FAILED" || refs.length > 0) {
        this.#assertFree(template, refs);
      }
      // A promotion writes its tag and then reads the template, so one of the two sees the other.
      if (options !== undefined) await this.#assertKeepsTags(id, options, true);
      await this.#removeVariants(template);
    } catch (error) {
      // Refs are allowed again before the claim is lifted, so that no lock outlives its claim.
      await clusterRefs.unfence(id, holders, version);
      await this.#lift(id, claim);
      throw error;
    }
    await this.#drop(template, claim);
  }

  /** @throws AppError template_in_use, which keeps the template as well */
  async #removeVariants(template: TemplateRecord): Promise<void> {
    const options = { force: true, actor: `the deletion of ${template.template_id}` };
    for (const id of listVariantIds(template)) {
      await this.#deps.records.read("template", id);
      await this.#perTemplate
        .run(id, () => this.#remove(id, options))
        .catch((error: unknown) => {
          if (!isAppError(error, "template_not_found")) throw error;
        });
    }
  }

  /** If the record can't be written now, `unfinished` lifts the claim later. */
  async #lift(templateId: string, claim: DeletionClaim): Promise<void> {
    const { records, clock, log } = this.#deps;
    const at = timestampNow(clock);
    try {
      await records.update("template", templateId, (current) =>
        liftDeletion(current, claim.id, at),
      );
    } catch (error) {
      const fields = { template_id: templateId, reason: errorText(error) };
      log.warn("a deletion could not be cancelled yet", fields);
    }
  }

  /**
   * Nodes that could give a ref now. A node that is down finds the record deleted when it returns.
   */
  #holders(template: TemplateRecord): string[] {
    const { catalog, nodes, isUp } = this.#deps;
    const { template_id: id } = template;
    const all = new Set([nodes.self, ...template.desired_nodes]);
    if (template.on_demand === true) for (const { node_id } of nodes.all()) all.add(node_id);
    for (const { owner } of catalog.list("replica", { id })) all.add(owner);
    for (const { owner } of catalog.list("refs", { id })) all.add(owner);
    return [...all].filter((node) => nodes.isMember(node) && isUp(node)).sort();
  }

  async #assertUnused(info: Pick<TemplateRecord, "template_id" | "kind">): Promise<void> {
    const { refs, unanswered } = await this.#deps.clusterRefs.find({
      templateId: info.template_id,
    });
    const silent = new Set(unanswered.map(({ node_id }) => node_id));
    this.#assertFree(info, refs, (node) => silent.has(node));
  }

  /**
   * @param refs refs of the nodes that responded; for the others their last published refs count
   * @throws AppError template_in_use, snapshot_in_use
   */
  #assertFree(
    template: Pick<TemplateRecord, "template_id" | "kind">,
    refs: readonly { readonly sandbox_id: string; readonly node_id: string }[],
    isSilent: (nodeId: string) => boolean = (nodeId) => !this.#deps.isUp(nodeId),
  ): void {
    const users = refs.map((ref) => `${ref.sandbox_id}@${ref.node_id}`);
    let count = users.length;
    for (const { owner, value } of listRefFacts(this.#deps, template.template_id)) {
      if (!isSilent(owner)) continue;
      count += value.count;
      users.push(...value.sandboxes.map((sandbox) => `${sandbox}@${owner}`));
    }
    if (count > 0) throw stillInUse(template, count, users);
  }

  async #drop(template: TemplateRecord, claim: DeletionClaim): Promise<void> {
    const { template_id: id, artifact_id, frozen } = template;
    const jobs = await this.#dropJobs(id);
    const left = await this.#deps.records.update("template", id, (current) =>
      current?.deletion?.id === claim.id ? DELETE : UNCHANGED,
    );
    if (left !== undefined) {
      throw new AppError("template_attempt_in_progress", `${id} is being deleted by another node`);
    }
    // The files of a sandbox's memory can't be used by anything else.
    await this.#dropRest(id, [{ artifact_id }, ...jobs]);
    for (const file of frozen?.files ?? []) {
      await this.#deps.artifacts.release(file.artifact_id, { templateId: id, isUrgent: true });
    }
  }

  /** Cleans up. What is missed here is collected later. */
  async #dropRest(
    id: string,
    users: readonly { readonly artifact_id?: string | undefined }[],
  ): Promise<void> {
    const { records, artifacts, replicas } = this.#deps;
    await replicas.settled(id);
    const artifactIds = new Set(users.map((user) => user.artifact_id));
    for (const artifactId of [...artifactIds].sort()) {
      if (artifactId !== undefined && records.get("artifact", artifactId) !== undefined) {
        await artifacts.release(artifactId, { templateId: id });
      }
    }
    await dropForgottenTags(records);
    // If the leadership is still in use, it is deleted after its session, see
    // gossip/leaders/leftovers.ts.
    await records.update("leader", id, (current) => (current?.released ? DELETE : UNCHANGED));
  }

  /**
   * Deletes the jobs of a template without a record. A redo names itself in the newest of them.
   * @throws AppError template_attempt_in_progress for a redo that is not among `jobs`
   */
  async #dropBuilds(templateId: string, jobs: readonly JobRecord[]): Promise<JobRecord[]> {
    const { records } = this.#deps;
    const harmless = new Set([undefined, ...jobs.map(({ job_id }) => job_id)]);
    const latest = jobs.map((job) => records.get("job", job.job_id) ?? job);
    for (const { job_id } of latest.sort((a, b) => b.attempt_no - a.attempt_no)) {
      for (;;) {
        const left = await records.update("job", job_id, (current) =>
          current !== undefined && harmless.has(current.retried_by) ? DELETE : UNCHANGED,
        );
        const redo = left?.retried_by;
        if (redo === undefined) break;
        if ((await records.read("job", redo)) !== undefined) throw beingMade(templateId, redo);
        harmless.add(redo);
      }
    }
    return latest;
  }

  async #dropJobs(templateId: string) {
    const jobs = this.#jobs(templateId);
    for (const job of jobs) {
      await this.#deps.records.update("job", job.job_id, (current) =>
        current ? DELETE : UNCHANGED,
      );
    }
    return jobs;
  }
}

const beingMade = (templateId: string, jobId: string): AppError =>
  new AppError(
    "template_attempt_in_progress",
    `template ${templateId} is still being created by job ${jobId}: cancel it first, or force`,
    { meta: { job_id: jobId } },
  );
