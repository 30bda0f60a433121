/** The version of this build; package.json says the same (checked by a test). */
export const HOLDFAST_VERSION = '0.13.0'

/** The Redis release that Holdfast is tested against and reports. Clients and scripts use it to detect features. */
export const REDIS_VERSION = '7.2.11'

/**
 * The version of the calls that `connect()` and the CLI send (docs/internals/formats/library-calls.md). They use only nodes of the
 * same version. Raise it also when the meaning of a call changes, because a running application relies on the old meaning.
 */
export const CALL_VERSION = '3'
/** The first release with that version. */
export const CALL_RELEASE = '0.13'
