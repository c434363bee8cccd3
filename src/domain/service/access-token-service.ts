/** Access tokens of the API. */
import type {
  AccessTokenList,
  CreateAccessTokenRequest,
  CreatedAccessToken,
} from "../access/access-token.ts";
import type { CallContext } from "../access/call-context.ts";

export interface AccessTokenService {
  /** Access tokens, newest first, without their secrets. */
  list(): AccessTokenList;
  /**
   * Creates an access token, whose secret is only in the response.
   * @throws AppError access_token_name_taken, no_quorum
   */
  create(request: CreateAccessTokenRequest, context: CallContext): Promise<CreatedAccessToken>;
  /** @throws AppError access_token_not_found, no_quorum */
  revoke(idOrName: string, context: CallContext): Promise<void>;
  /**
   * Deletes all access tokens, so that the cluster is as before the first one.
   * @throws AppError no_quorum
   */
  reset(context: CallContext): Promise<void>;
}
