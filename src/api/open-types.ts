/** The options of `open()` and `connect()`. Part of the public API. */

export type OpenOptions = {
  /**
   * The data directory, which is created if it does not exist. Without `shared`, only one process at a time can use it; calls to
   * `open()` within that process share one database. `:memory:` opens a new temporary database, which `close()` deletes.
   */
  readonly dataDir: string
  /**
   * Lets several processes or threads of one user on one host open the directory. One of them runs the node, and another
   * takes over when it closes the database or dies. All must pass this option, and the same `listen`, `password`,
   * `procedures` and `settings`. It has no effect on `:memory:`.
   */
  readonly shared?: boolean | undefined
  /**
   * Recommended for a web server. The handle limits its calls in progress, and rejects a call with `overloaded` if it cannot start
   * within this time. By default, calls wait for as long as the database makes progress.
   */
  readonly maxWaitMs?: number | undefined
  /** The ports to open for Redis, Milvus and HTTP clients; 0 picks a free port. A port that is omitted stays closed. */
  readonly listen?: {
    /** Default: 127.0.0.1. Any address other than loopback requires `password`. */
    readonly host?: string
    readonly redis?: number
    readonly milvus?: number
    readonly http?: number
  }
  /** The password that Redis and Milvus clients must present. The library's own calls do not need it. */
  readonly password?: string | undefined
  /** The path or `file:` URL of the module that exports the procedures. The node imports it on a thread of its own. */
  readonly procedures?: string | URL | undefined
  /** Server options for limits, backups, scrubbing, alerts and client TLS, for example `{ 'max-memory': '512MiB' }`. */
  readonly settings?: Readonly<Record<string, string | number | boolean | undefined>>
  /**
   * Receives all audit events, and the log entries at or above the `log-level` setting (default `warning`). By default they
   * are written to standard error.
   */
  readonly onLog?: (entry: LogEntry) => void
}

export type ConnectOptions = {
  /**
   * `username` and `password` override the credentials in the URL. The default user is the built-in one that authenticates
   * with the node's password.
   */
  readonly username?: string | undefined
  readonly password?: string | undefined
  /** For a `holdfasts://` URL. Default: the CAs of Node.js, and no client certificate. */
  readonly tls?: TlsOptions
  /** The numbered database of `keys`, as in SELECT. Default: 0. */
  readonly redisDatabase?: number
  /** Names this client in `holdfast top`, the dashboard and CLIENT LIST: up to 64 printable ASCII characters, without spaces. */
  readonly clientName?: string | undefined
  /** How long a call is retried, at most 540,000. Default: 15,000. */
  readonly deadlineMs?: number
  /**
   * A call without a reply after this long continues on a healthier node, or on a new connection if its own has gone silent.
   * By default, it does so as soon as probes show the fault.
   */
  readonly attemptTimeoutMs?: number
  /** A search or query without a reply after this long is also sent to another node. Default: 50. */
  readonly hedgeAfterMs?: number
  /** As `OpenOptions.maxWaitMs`. */
  readonly maxWaitMs?: number | undefined
  /** Receives the handle's warnings. By default they are written to standard error. */
  readonly onLog?: (entry: LogEntry) => void
}

/** `ca`, `cert` and `key` are the contents of PEM files. */
export type TlsOptions = {
  readonly ca?: string | Uint8Array | undefined
  readonly cert?: string | Uint8Array | undefined
  readonly key?: string | Uint8Array | undefined
  /** The name that every node's certificate must have. Default: the host in the URL. */
  readonly serverName?: string | undefined
}

export type LogEntry = {
  readonly level: 'debug' | 'info' | 'warning' | 'error'
  readonly message: string
  readonly fields: Readonly<Record<string, unknown>>
}
