/**
 * Limits that several layers must agree on. Every queue, loop, message and retry has a named limit, but most
 * are defined in the one file that uses them or are operator options, so few belong here. When adding one,
 * make sure that every lower layer can handle whatever the protocol layer accepts.
 */

/** Size of a WAL segment; smaller on a small filesystem. */
export const LOG_SEGMENT_BYTES = 32 * 1024 * 1024
