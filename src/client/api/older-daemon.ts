/** Recognizes the errors with which a daemon of 0.3.0 refuses this release's requests. */

const NEW_FIELD = /: \/(mounts|owner|purpose|default_network|if_unused) is not a known field/;

/** Extends the message itself, because docker's clients and MCP show no hints. */
export const withUpgradeAdvice = (message: string): string =>
  NEW_FIELD.test(message) ? `${message}; if the daemon runs 0.3.0, upgrade the daemon` : message;
