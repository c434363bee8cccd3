/** Finds out which projects may see an event. */
import {
  CLUSTER,
  isShared,
  projectField,
  splitName,
  type Catalog,
  type ChangeEvent,
  type Owned,
  type TemplateRecord,
} from "../../../domain/index.ts";

/** Without either field, only the operator sees the event. */
type Audience = Pick<ChangeEvent, "project" | "shared">;

export type FindAudience = (
  event: Pick<ChangeEvent, "type" | "subject" | "data">,
) => Audience | undefined;

const SHARED: Audience = { shared: true };

const ownerAudience = ({ project }: Owned): Audience | undefined =>
  project === undefined ? undefined : { project };

function templateAudience(template: TemplateRecord): Audience | undefined {
  if (!isShared(template)) return ownerAudience(template);
  return template.project === undefined ? SHARED : { ...projectField(template), ...SHARED };
}

/** Remembers the audience of each record, because a tombstone no longer names its owner. */
class Audiences<Value> {
  readonly #known = new Map<string, Audience>();
  readonly #find: (value: Value) => Audience | undefined;

  constructor(
    entries: Iterable<{ readonly id: string; readonly value?: Value | undefined }>,
    find: (value: Value) => Audience | undefined,
  ) {
    this.#find = find;
    for (const { id, value } of entries) if (value !== undefined) this.update(id, value);
  }

  get = (id: string): Audience | undefined => this.#known.get(id);

  /** @returns the audience of this change */
  update(id: string, value: Value | undefined): Audience | undefined {
    const audience = value === undefined ? this.get(id) : this.#find(value);
    if (value === undefined || audience === undefined) this.#known.delete(id);
    else this.#known.set(id, audience);
    return audience;
  }
}

/** The result must be called with every event, in order. */
export function createFindAudience(catalog: Catalog): FindAudience {
  const templates = new Audiences(catalog.list("template", { owner: CLUSTER }), templateAudience);
  const jobs = new Audiences<Owned>(catalog.list("job", { owner: CLUSTER }), ownerAudience);
  return ({ type, subject, data }) => {
    const value = data["deleted"] === true ? undefined : data;
    if (type === "template") return templates.update(subject, value as TemplateRecord | undefined);
    if (type === "replica") return templates.get(subject);
    if (type === "job") return jobs.update(subject, value);
    if (type === "job-progress" || type === "job-log") return jobs.get(subject);
    if (type === "tag") return ownerAudience(splitName(subject));
    return type === "sandbox" ? ownerAudience(data) : undefined;
  };
}
