/** Creates, changes and deletes the records of secrets. */
import {
  AppError,
  type SecretInfo,
  type SecretRecord,
  type SecretService,
  projectNameSchema,
  secretNameSchema,
  secretSchema,
  splitName,
  timestampNow,
  toSecretKey,
  withoutUndefined,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { SecretKeys } from "./secret-keys.ts";

/** Of one project. Every node holds all records. */
const MAX_SECRETS = 1_000;

export interface SecretDeps extends NodeDeps<"clock" | "random" | "records"> {
  readonly secretKeys: Pick<SecretKeys, "encrypt" | "decrypt" | "isLost">;
}

/** With the hosts, so that an edited backup does not send the value elsewhere. */
export const toSecretPurpose = ({ project, secret_id, hosts }: SecretInfo) => [
  "secret",
  project,
  secret_id,
  hosts,
];

const notFound = (name: string) =>
  new AppError("secret_not_found", `secret ${name} not found`, {
    meta: { hint: "`templatecenter secret list` shows the secrets" },
  });

/** A node without a quorum uses its own catalog. @throws AppError secret_not_found */
export async function readSecret(
  { records }: NodeDeps<"records">,
  project: string | undefined,
  name: string,
): Promise<SecretRecord> {
  if (
    !secretNameSchema.safeParse(name).success ||
    !projectNameSchema.optional().safeParse(project).success
  )
    throw notFound(name);
  const byId = name.startsWith("sec_")
    ? [...records.list("secret")].find(
        (one) => one.secret_id === name && (project === undefined || one.project === project),
      )
    : undefined;
  const key = toSecretKey(byId?.project ?? project, byId?.name ?? name);
  const secret = await records.read("secret", key).catch(() => records.get("secret", key));
  if (secret === undefined) throw notFound(name);
  return secret;
}

export function createSecretService(deps: SecretDeps): SecretService {
  const { records, clock, random, secretKeys } = deps;
  const describe = (record: SecretRecord): SecretInfo => secretSchema.parse(record);
  const read = (reference: string) => {
    const { project, name } = splitName(reference);
    return readSecret(deps, project, name);
  };
  return {
    list: () => [...records.list("secret")].map(describe),
    get: (reference) => read(reference).then(describe),
    async create({ name, value, hosts, labels = {} }, { caller }) {
      const project = caller?.project;
      if (
        [...records.list("secret")].filter((one) => one.project === project).length >= MAX_SECRETS
      )
        throw new AppError("quota_exceeded", `a project may have ${MAX_SECRETS} secrets`);
      const now = timestampNow(clock);
      const info = withoutUndefined({
        secret_id: `sec_${Buffer.from(random.bytes(12)).toString("hex")}`,
        name,
        project,
        hosts,
        labels,
        version: 1,
        created_at: now,
        updated_at: now,
      });
      const encrypted = await secretKeys.encrypt(value, toSecretPurpose(info));
      const stored = await records.update("secret", toSecretKey(project, name), (current) =>
        current === undefined ? { ...info, encrypted } : undefined,
      );
      if (stored?.secret_id === info.secret_id) return info;
      throw new AppError("secret_already_exists", `secret ${name} already exists`, {
        meta: { hint: "`templatecenter secret update` sets a new value" },
      });
    },
    async update(reference, { value, ...request }) {
      const before = await read(reference);
      const { hosts = before.hosts, labels = before.labels } = request;
      const encrypted = await secretKeys.encrypt(value, toSecretPurpose({ ...before, hosts }));
      const stored = await records.update(
        "secret",
        toSecretKey(before.project, before.name),
        (current) =>
          current?.secret_id !== before.secret_id || current.encrypted.data === encrypted.data
            ? undefined
            : {
                ...current,
                hosts,
                labels,
                encrypted,
                version: current.version + 1,
                updated_at: timestampNow(clock),
              },
      );
      if (stored?.secret_id !== before.secret_id) throw notFound(before.name);
      return describe(stored);
    },
    async delete(reference) {
      const { project, name } = await read(reference);
      await records.update("secret", toSecretKey(project, name), (current) => current && null);
    },
  };
}
