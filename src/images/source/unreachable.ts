/** Says why a registry cannot be reached, and how else an image can get to the node. */
import { AppError, BUILTIN_IMAGE, errorText } from "../../domain/index.ts";
import { errorCode } from "../../system/tls-failures.ts";

const CAUSES: Readonly<Record<string, string>> = {
  ENOTFOUND: "the host name is unknown",
  EAI_AGAIN: "the lookup of its name failed",
  EAI_FAIL: "the lookup of its name failed",
  ECONNREFUSED: "the connection was refused",
  ECONNRESET: "the connection was cut",
  EPIPE: "the connection was cut",
  ENETUNREACH: "the node has no route to it",
  EHOSTUNREACH: "the node has no route to it",
  ETIMEDOUT: "it did not respond in time",
};

/** This is part of the message, because jobs and docker's clients show no hints. */
const WAYS =
  "check proxy and registry_mirrors in the daemon's configuration, " +
  "or use a saved image: docker-archive:FILE or oci:DIR";

export const describeCause = (error: unknown): string =>
  `${CAUSES[errorCode(error)] ?? "the connection failed"} (${errorText(error)})`;

export const unreachable = (host: string, why: string, cause?: unknown): AppError =>
  new AppError("registry_unavailable", `registry ${host}: ${why}; ${WAYS}`, {
    meta: { host, hint: `for a first try, the image ${BUILTIN_IMAGE} needs no registry` },
    cause,
  });

/** Returns an error's text for a list of several servers, which needs the advice only once. */
export const withoutAdvice = (error: unknown): string => errorText(error).replace(`; ${WAYS}`, "");
