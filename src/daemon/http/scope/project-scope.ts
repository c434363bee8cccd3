/**
 * Finds objects on behalf of a project. What another project owns gives the same error as what does
 * not exist.
 */
import {
  AppError,
  SHARING_HINT,
  isAppError,
  isUnknownTemplate,
  maySee,
  maySeeTemplate,
  qualifiedName,
  ownReference,
  splitName,
  templateSeenBy,
  nameWithin,
  type ErrorCode,
  type SandboxInfo,
  type Services,
  type SnapshotInfo,
  type TemplateInfo,
} from "../../../domain/index.ts";

/** @throws AppError `code` unless `find` gives something that passes the test */
export function findVisible<T>(
  code: Extract<ErrorCode, `${string}_not_found`>,
  text: string,
  find: () => T,
  isVisible: (found: T) => boolean,
): T {
  const found = unlessMissing(code, find);
  if (found !== undefined && isVisible(found)) return found;
  const noun = code.replace("_not_found", "").replaceAll("_", " ");
  throw new AppError(code, `${noun} ${JSON.stringify(text)} not found`);
}

export function unlessMissing<T>(code: ErrorCode, find: () => T): T | undefined {
  try {
    return find();
  } catch (error) {
    if (isAppError(error, code)) return undefined;
    throw error;
  }
}

export class ProjectScope {
  /** Not limited to the project. */
  readonly services: Services;
  readonly project: string;

  constructor(services: Services, project: string) {
    this.services = services;
    this.project = project;
  }

  /**
   * Returns the forms under which a name is looked up: the project's own precedes the operator's.
   */
  candidates(name: string): readonly string[] {
    const isId = /^(?:tpl|snap)-/.test(name);
    const isBare = splitName(name).project === undefined;
    return isBare && !isId ? [qualifiedName(this.project, name), name] : [name];
  }

  /** Finds an own or shared template, or an own snapshot. */
  findTemplate(idOrName: string): TemplateInfo | undefined {
    for (const name of this.candidates(idOrName.trim())) {
      const found = unlessMissing("template_not_found", () => this.services.templates.get(name));
      if (found === undefined || !maySeeTemplate(this, found)) continue;
      // A third project's tag for a shared template is still that project's secret.
      const { project: namedBy } = splitName(name);
      if ([undefined, this.project, found.project].includes(namedBy)) {
        return templateSeenBy(this.project, found);
      }
    }
    return undefined;
  }

  /** @throws AppError template_not_found */
  template(idOrName: string): TemplateInfo {
    const found = this.findTemplate(idOrName);
    if (found !== undefined) return found;
    try {
      this.services.templates.get(qualifiedName(this.project, idOrName.trim()));
    } catch (error) {
      // The project may know that the template of its own tag is gone.
      if (!isUnknownTemplate(error)) throw error;
    }
    const text = `template ${JSON.stringify(idOrName.trim())} not found`;
    throw new AppError("template_not_found", text, { meta: { hint: SHARING_HINT } });
  }

  /** @throws AppError template_not_found */
  templateId = (idOrName: string): string => this.template(idOrName).template_id;

  /** @throws AppError template_not_found; forbidden for a template that is only shared with it */
  ownTemplateId(idOrName: string): string {
    const template = this.template(idOrName);
    if (maySee(this, template)) return template.template_id;
    const why = `the project ${this.project} may run it and build on it, but does not own it`;
    throw new AppError("forbidden", `template ${template.template_id} is shared: ${why}`);
  }

  /** @throws AppError snapshot_not_found, name_ambiguous */
  snapshot(idOrName: string, options?: { includeRequest?: boolean }): SnapshotInfo {
    const find = () => this.services.snapshots.get(this.reference(idOrName), options);
    return findVisible("snapshot_not_found", idOrName, find, (found) => maySee(this, found));
  }

  /**
   * Like `templateId`, and then also by the name of an own snapshot.
   * @throws AppError template_not_found, name_ambiguous
   */
  templateOrSnapshotId(idOrName: string): string {
    const findSnapshot = () => unlessMissing("snapshot_not_found", () => this.snapshot(idOrName));
    return (
      this.findTemplate(idOrName)?.template_id ??
      findSnapshot()?.snapshot_id ??
      this.templateId(idOrName)
    );
  }

  /** Finds a sandbox of this node. @throws AppError sandbox_not_found */
  sandbox(idOrName: string, options?: { all?: boolean; unreachable?: boolean }): SandboxInfo {
    const find = () => this.services.sandboxes.get(this.reference(idOrName), options);
    const text = nameWithin(this.project, idOrName);
    return findVisible("sandbox_not_found", text, find, (found) => maySee(this, found));
  }

  /** Ids of the project's sandboxes on all nodes. */
  async sandboxIds(): Promise<ReadonlySet<string>> {
    const { items } = await this.services.sandboxes.list({ cluster: true, project: this.project });
    return new Set(items.map(({ sandbox_id }) => sandbox_id));
  }

  /** Returns the form of a name by which the services find only the project's own object. */
  reference = (name: string): string => ownReference(this.project, name);

  /** Rethrows the error of a deletion without the sandboxes of other projects. */
  withoutOtherUsers = async (error: unknown): Promise<never> => {
    if (!isAppError(error, "template_in_use") && !isAppError(error, "snapshot_in_use")) throw error;
    // The refusal for tags is worded for its caller already.
    if ("tags" in error.meta) throw error;
    const { template_id, sandboxes } = error.meta as { template_id?: string; sandboxes?: string[] };
    const own = await this.sandboxIds();
    if (sandboxes?.every((user) => own.has(user.split("@")[0] ?? "")) === true) throw error;
    const text = `${template_id ?? "the template"} is in use by sandboxes outside of the project`;
    throw new AppError(error.code, text, { meta: { template_id } });
  };
}
