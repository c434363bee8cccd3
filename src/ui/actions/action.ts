/**
 * An action of the page is a form that builds one request to the API. The API validates, authorizes
 * and audits that request, so the page has no rules of its own. The action's link, its form, its
 * "Same as" and its button for ticked rows all follow from one `Action`.
 */
import { type ApiRequest, type ApiRoute, isAppError, splitRoute } from "../../domain/index.ts";
import { confirmLink } from "../frame/bits.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import type { Section } from "../frame/navigation.ts";
import type { Visitor } from "../frame/visitor.ts";
import type { Fields, Input, InputValues } from "../models/inputs.ts";

/** A kind of object on which actions work. */
export interface SubjectKind<Subject> {
  readonly section: Section;
  /** @param key the address's `:id` @throws AppError if the object does not exist */
  find(visitor: Visitor, key: string, query: InputValues): Subject | Promise<Subject>;
  /** Stands for `:id` in the form's address, and for the parameter in the route's path. */
  key(subject: Subject): string;
  name(subject: Subject): string;
  /** The page to which the form returns. */
  page(subject: Subject): string;
  /** False if the visitor only sees the object, such as a template that is shared with a project. */
  mayChange?(subject: Subject, visitor: Visitor): boolean;
}

/** For actions that create an object, or that concern the whole cluster. */
export const noSubject = (section: Section, page = `/ui/${section}`): SubjectKind<undefined> => ({
  section,
  find: () => undefined,
  key: () => "",
  name: () => "",
  page: () => page,
});

export interface Form {
  readonly title: string;
  /** What the action will do. */
  readonly effects?: readonly string[];
  /** Further content above the inputs. */
  readonly details?: Html;
  /** Text of the submit button. Default: the action's label. */
  readonly verb?: string;
  /** Default: that of the action. */
  readonly tone?: Action["tone"];
  readonly inputs?: readonly Input[];
  /** Groups of further inputs, by their titles. */
  readonly folded?: Readonly<Record<string, readonly Input[]>>;
  readonly initial?: InputValues;
  /** An obstacle that takes too long to find for each link. The form then has no button. */
  readonly obstacle?: string | undefined;
  /** A link to what removes the obstacle. */
  readonly wayOut?: Html;
  /** The browser loads the response as a new page, because the action changes who the visitor is. */
  readonly isNavigation?: boolean;
}

export type Outcome =
  /** `notice` tells what has happened, not what is so, because the state can change at once. */
  | { readonly notice: string; readonly path?: string }
  /** A result that can be shown only once, such as a token. */
  | {
      readonly title: string;
      readonly body: Html;
      /** A new token. The visitor is signed in with it if it has ended the access without tokens. */
      readonly token?: string;
    };

export interface Action<Subject = unknown, Result = unknown> {
  readonly on: SubjectKind<Subject>;
  /** Address of the form below `/ui`, with `:id` for the subject's key. */
  readonly path: string;
  /** The API's policy for this route decides who is offered the action. */
  readonly route: ApiRoute;
  /** The route refuses a project's token, whatever its role. */
  readonly isForOperators?: true;
  readonly label: string;
  readonly tone?: "primary" | "danger";
  /** The form has many inputs, and opens as a page instead of a dialog. */
  readonly isLong?: true;
  /** The browser itself sends the form, and a route of its own passes the file on. */
  readonly transfer?: "download" | "upload";
  /** Offers the action for the ticked rows of its section's list. */
  readonly selection?: { readonly effect: string; inputs?(visitor: Visitor): readonly Input[] };
  /** Returns why the daemon would refuse the action. It is asked for each link, so it must be fast. */
  findObstacle?(subject: Subject, visitor: Visitor): string | undefined;
  /** @param values the address's query, and what the visitor has typed so far */
  describe(subject: Subject, visitor: Visitor, values: InputValues): Form | Promise<Form>;
  /** Replaces parts of the request, whose body or query otherwise consists of the inputs' fields. */
  toRequest?(fields: Fields, subject: Subject, visitor: Visitor): Partial<ApiRequest>;
  /** For the rare action that needs further requests, as its command does. */
  send?(request: ApiRequest, visitor: Visitor, subject: Subject): Promise<Result>;
  /** A text is the notice on the subject's page. @throws AppError for a result that is a failure */
  done(result: Result, subject: Subject, visitor: Visitor): Outcome | string;
}

/** Turns one of the daemon's assertions into an obstacle. */
export function findRefusal(assert: () => unknown): string | undefined {
  try {
    assert();
    return undefined;
  } catch (error) {
    if (isAppError(error)) return error.message;
    throw error;
  }
}

export function toRequest<Subject>(
  action: Action<Subject>,
  subject: Subject,
  visitor: Visitor,
  fields: Fields,
): ApiRequest {
  const { route } = action;
  const { method, path } = splitRoute(route);
  const [, parameter] = /\{(\w+)\}/.exec(path) ?? [];
  const texts = Object.entries(fields).map(([name, value]) => [name, String(value)] as const);
  return {
    route,
    params: parameter === undefined ? {} : { [parameter]: action.on.key(subject) },
    ...(method === "DELETE" ? { query: Object.fromEntries(texts) } : { body: fields }),
    ...action.toRequest?.(fields, subject, visitor),
  };
}

export const isAllowed = ({ route, isForOperators }: Action, visitor: Visitor): boolean =>
  visitor.may(route) && !(isForOperators === true && visitor.caller.project !== undefined);

export function findObstacle<Subject>(
  action: Action<Subject>,
  subject: Subject,
  visitor: Visitor,
): string | undefined {
  if (action.on.mayChange?.(subject, visitor) !== false)
    return action.findObstacle?.(subject, visitor);
  return `${visitor.caller.actor} may see ${action.on.name(subject)}, but not change it`;
}

interface LinkOptions {
  readonly text?: Html | string;
  /** Classes, instead of the action's tone. */
  readonly look?: string;
  readonly query?: Readonly<Record<string, string>>;
}

/** Links to the action's form, if the visitor may use it and the daemon would accept it. */
export function actionLink<Subject>(
  action: Action<Subject>,
  subject: Subject,
  visitor: Visitor,
  { text = action.label, look = action.tone ?? "", query }: LinkOptions = {},
): Html {
  if (!isAllowed(action, visitor) || findObstacle(action, subject, visitor) !== undefined)
    return nothing;
  const path = action.path.replace(":id", () => encodeURIComponent(action.on.key(subject)));
  const href = `/ui${path}${query ? `?${new URLSearchParams(query).toString()}` : ""}`;
  return action.isLong
    ? html`<a class="btn ${look}" href="${href}">${text}</a>`
    : confirmLink(href, text, look);
}

/** Address of the form for ticked rows, below `/ui`. */
export const selectionPath = ({ on, path }: Action): string =>
  `/selected/${on.section}/${path.split("/").at(-1) ?? ""}`;
