/** Secrets, which requests name by `[PROJECT/]NAME` or by id. No method returns a value. */
import type { CallContext } from "../access/call-context.ts";
import type {
  CreateSecretRequest,
  SecretInfo,
  SecretUsers,
  UpdateSecretRequest,
} from "../guest/egress/secret.ts";

export interface SecretService {
  list(): readonly SecretInfo[];
  /** @throws AppError secret_not_found */
  get(name: string): Promise<SecretInfo>;
  /** Lists the sandboxes of all nodes that use the secret. @throws AppError secret_not_found */
  listUsers(name: string): Promise<SecretUsers>;
  /** @throws AppError invalid_request, secret_already_exists, quota_exceeded */
  create(request: CreateSecretRequest, context: CallContext): Promise<SecretInfo>;
  /** @throws AppError invalid_request, secret_not_found, secret_key_missing */
  update(name: string, request: UpdateSecretRequest): Promise<SecretInfo>;
  /** @throws AppError secret_not_found */
  delete(name: string): Promise<void>;
}
