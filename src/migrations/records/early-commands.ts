/**
 * The first releases run a template's command as root, and give the image's arguments also to a
 * command that the user has chosen. The stored request says both, but a redo generates it again.
 * Overrides cannot say it instead, because they are part of the artifact's fingerprint.
 */
import type { CreateRequestInput, SandboxRequest } from "../../domain/index.ts";

/** Every other generated request names a user, if only a blank one. */
function isEarly(request: SandboxRequest | undefined): boolean {
  const container = request?.containers?.find((found) => found !== null);
  return container !== undefined && container.security_context?.["user"] === undefined;
}

/**
 * Returns the generated request with the user and the arguments of an early template.
 * @param before the template's request before the redo
 */
export function keepEarlyCommand(
  generated: SandboxRequest,
  { request, image }: Pick<CreateRequestInput, "request" | "image">,
  before: SandboxRequest | undefined,
): SandboxRequest {
  if (!isEarly(before)) return generated;
  const overrides = request.container_overrides ?? {};
  const [container] = generated.containers ?? [];
  const { user: _ofImage, ...context } = container?.security_context ?? {};
  const user = overrides.security_context?.["user"];
  const security_context = user === undefined ? context : { ...context, user };
  const args = overrides.args ?? [...image.cmd];
  return { ...generated, containers: [{ ...container, args, security_context }] };
}
