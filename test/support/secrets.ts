/** Records of secrets, and a service that only has them. */
import {
  AppError,
  type SecretRecord,
  type SecretService,
  secretSchema,
} from "../../src/domain/index.ts";

export const secretRecord = (name: string, more: Partial<SecretRecord> = {}): SecretRecord => ({
  secret_id: "sec_1",
  name,
  hosts: ["api.example.com"],
  labels: {},
  version: 1,
  created_at: "2026-01-02T03:04:05.000Z",
  updated_at: "2026-01-02T03:04:05.000Z",
  encrypted: { key_id: "a".repeat(64), data: "dGV4dA==" },
  ...more,
});

export function fakeSecrets(): SecretService {
  const only = secretSchema.parse(secretRecord("key"));
  const get = async (name: string) => {
    if (name !== only.name) throw new AppError("secret_not_found");
    return only;
  };
  return {
    list: () => [only],
    get,
    listUsers: (name) =>
      get(name).then(() => ({
        items: [
          {
            sandbox_id: "sb-4c1f",
            node_id: "node-a",
            status: "RUNNING",
            variables: ["KEY"],
            in_header: true,
          },
        ],
      })),
    create: async ({ name }) => ({ ...only, name }),
    update: get,
    delete: (name) => get(name).then(() => undefined),
  };
}
