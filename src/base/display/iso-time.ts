/**
 * Formats a time as ISO 8601. The caller gets it from env's clock; this layer never reads the current time.
 */

export function isoTime(wallMs: number): string {
  // oxlint-disable-next-line no-restricted-globals -- only as a calendar
  return new Date(wallMs).toISOString()
}
