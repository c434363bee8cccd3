/** Turns the guest's error numbers into messages for users. */
import { constants } from "node:os";
import { AppError, INTERRUPTED, describeFileName } from "../../domain/index.ts";
import { errnoText } from "../../system/errno-text.ts";
import { GuestError } from "./guest-stream.ts";

const { errno } = constants;
const MESSAGES: Readonly<Record<number, string>> = {
  [errno.ENOENT]: "no such file or folder",
  [errno.EACCES]: "permission denied",
  [errno.EINVAL]: "invalid argument",
  [errno.EBUSY]: "it is in use",
  [errno.ETXTBSY]: "it is a running program that has several names or is mounted: end it first",
  [errno.EPERM]: "the operation is not permitted",
  [errno.EIO]: "input/output error",
  [errno.ENXIO]: "nothing is at its other end",
  [errno.EPIPE]: "its other end was closed",
  [errno.EFBIG]: "it is too large",
  [errno.EDQUOT]: "its disk's quota is used up",
  [errno.ELOOP]: "too many symbolic links",
  [errno.ENAMETOOLONG]: "the name is too long",
  [errno.EROFS]: "the file system is read-only",
  [errno.EEXIST]: "it exists already",
  [errno.ENOTDIR]: "not a folder",
  [errno.EISDIR]: "it is a folder",
  [errno.ENOSPC]: "the sandbox's disk is full",
  [errno.ENOTEMPTY]: "the folder is not empty",
  [errno.ENOEXEC]: "not a program for this system",
  [errno.ECONNREFUSED]: "nothing listens there",
  [errno.EOPNOTSUPP]: "its file system has no extended attributes",
  [errno.E2BIG]: "its arguments and variables are too long for Linux",
  [errno.ESRCH]: "its command has ended",
  [errno.EAGAIN]: "it can start no more processes",
};

export const describeErrno = (number: number): string => MESSAGES[number] ?? errnoText(number);

/** @param number the guest's error number, which is not 0 */
export function fileError(path: string, number: number): AppError {
  const isMissing = number === errno.ENOENT || number === errno.ENOTDIR;
  const code = isMissing ? "file_not_found" : "file_failed";
  const text = `${describeFileName(path)}: ${describeErrno(number)}`;
  return new AppError(code, text, { meta: { path, errno: number } });
}

/** Steps of a start that can fail, as the agent counts them. */
export const STEP = { folder: 1, program: 2 } as const;

/** Explains why a process did not start. Other errors are returned as they are. */
export function startError(error: unknown, program: string, folder: string): unknown {
  if (!(error instanceof GuestError)) return error;
  const { errno: number, step } = error;
  const why = describeErrno(number);
  if (step !== STEP.program && number === errno.EALREADY) {
    const meta = { reason: INTERRUPTED };
    return new AppError("sandbox_unavailable", "an earlier request has started this command", {
      meta,
    });
  }
  if (step === STEP.folder) return new AppError("invalid_request", `folder ${folder}: ${why}`);
  if (step !== STEP.program) {
    return new AppError("sandbox_unavailable", `the sandbox cannot start a process: ${why}`);
  }
  const isMissing = number === errno.ENOENT;
  const code = isMissing ? "command_not_found" : "command_not_executable";
  return new AppError(code, `${program}: ${isMissing ? "command not found" : why}`);
}
