/** Collects the errors of a Dockerfile, so that all are reported at once, and enforces its limits. */
import { AppError, BUILD_LIMITS, tooMuchToExpand, excerpt } from "../../domain/core.ts";

/** A file with more problems is probably no Dockerfile. */
const MAX_PROBLEMS = 100;
/** Problems quote words of any length. */
const MAX_PROBLEM_LENGTH = 2_000;

export class Findings {
  readonly file: string;
  readonly problems: { line: number; text: string }[] = [];
  readonly #notes = new Set<string>();

  readonly #isImage: boolean;
  #spent = 0;
  #stop: AppError | undefined;

  constructor(file: string, isImage = false) {
    this.#isImage = isImage;
    this.file = file;
  }

  /** @throws AppError invalid_request after `stop`, whose error the caller may have caught */
  readonly refuse = (line: number, text: string): void => {
    if (this.#stop !== undefined) throw this.#stop;
    if (this.problems.length === MAX_PROBLEMS)
      this.stop(line, `more problems follow; only ${MAX_PROBLEMS} are listed`);
    this.problems.push({ line, text });
  };

  /** Ends the translation at a limit. @throws AppError invalid_request */
  stop(line: number, text: string): never {
    this.problems.push({ line, text });
    throw (this.#stop ??= this.#toError());
  }

  /** Counts work that a short text can multiply. @throws AppError invalid_request */
  spend(line: number, characters: number): void {
    this.#spent += characters;
    if (this.#spent > BUILD_LIMITS.fileExpansion)
      this.stop(line, `the file ${tooMuchToExpand(BUILD_LIMITS.fileExpansion)}`);
  }

  /** @param count the steps of a stage up to this line @throws AppError invalid_request */
  checkStepCount(line: number, count: number): void {
    const max = BUILD_LIMITS.stepsPerStage;
    if (count > max)
      this.stop(
        line,
        `the stage has more than the limit of ${max} steps: join some, or begin another stage`,
      );
  }

  /** @throws AppError invalid_request with all problems, if there are any */
  throwProblems(): void {
    if (this.problems.length > 0) throw this.#toError();
  }

  readonly note = (line: number, text: string): void => {
    this.#notes.add(`${this.location(line)}: ${text}`);
  };

  /** Adds a note that does not hold for the build of an image. */
  readonly noteForTemplate = (line: number, text: string): void => {
    if (!this.#isImage) this.note(line, text);
  };

  /** Adds a note that has no line number. */
  readonly warn = (text: string): void => {
    this.#notes.add(text);
  };

  get notes(): string[] {
    return [...this.#notes];
  }

  location(line: number): string {
    return `${this.file}:${line}`;
  }

  #toError(): AppError {
    const sorted = this.problems.toSorted((a, b) => a.line - b.line);
    const problems = [
      ...new Set(
        sorted.map(
          ({ line, text }) => `${this.location(line)}: ${excerpt(text, MAX_PROBLEM_LENGTH)}`,
        ),
      ),
    ];
    return new AppError("invalid_request", problems.join("; "), { meta: { problems } });
  }
}
