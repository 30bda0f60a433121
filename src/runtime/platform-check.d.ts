/** Types of platform-check.js. Each function returns one sentence for the user, or null if the host is supported. */

export type Host = {
  readonly nodeVersion: string
  readonly platform: string
  readonly arch: string
  /** Throws if the RocksDB addon cannot be loaded. */
  loadEngine(): void
  /** Returns undefined if the system's C library is not glibc. */
  glibcVersion(): string | undefined
}

/** Checks the Node.js version only, which is enough for commands that open no data directory. */
export function findNodeProblem(version?: string): string | null

/** Checks the Node.js version, the operating system and the shared libraries. Loads the RocksDB addon. */
export function findPlatformProblem(host?: Host): string | null
