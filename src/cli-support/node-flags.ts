/** The flags that name a node and its credentials, shared by all admin commands. */
import { type Command, Option } from 'commander'

export type DirectoryFlags = { readonly config?: string; readonly dataDir?: string }

export type NodeFlags = DirectoryFlags & {
  readonly address?: string
  readonly http?: string
  readonly redis?: string
  readonly milvus?: string
  readonly user?: string
  readonly passwordFile?: string
  readonly tls?: true
  readonly tlsCaFile?: string
  readonly tlsCertFile?: string
  readonly tlsKeyFile?: string
  readonly tlsServerName?: string
}

export function withConfigFlag(command: Command): Command {
  return command.option('--config <PATH>', 'configuration file of a node (env: HOLDFAST_CONFIG)')
}

/** For commands that work on a data directory. */
export function withDirectoryFlags(command: Command): Command {
  return withConfigFlag(command).option('--data-dir <PATH>', 'data directory (env: HOLDFAST_DATA_DIR)')
}

/** For commands that can also open a data directory themselves. */
export function withOfflineFlag(command: Command): Command {
  return command.option(
    '--offline',
    'open the data directory without a server; implied if --data-dir names a closed one',
  )
}

/** For commands that connect to a running node. */
export function withNodeFlags(command: Command): Command {
  return withDirectoryFlags(command.optionsGroup('Connection options:'))
    .option('--address <HOST[:PORT]>', 'HTTP or Redis address of any node (env: HOLDFAST_ADDRESS)')
    .option('--http <HOST[:PORT]>', 'HTTP address, for forwarded ports')
    .option('--redis <HOST[:PORT]>', 'Redis address, for forwarded ports')
    .option('--user <NAME>', "user to log in as; default: the node's own password (env: HOLDFAST_USER)")
    .option(
      '--password-file <PATH>',
      'file whose first line is the password (env: HOLDFAST_PASSWORD_FILE, HOLDFAST_PASSWORD)',
    )
    .option('--tls', 'connect with TLS; implied by the --tls-* flags (env: HOLDFAST_TLS)')
    .option('--tls-ca-file <PATH>', "CA that issued the nodes' certificates (env: HOLDFAST_TLS_CA_FILE)")
    .option('--tls-cert-file <PATH>', 'client certificate (env: HOLDFAST_TLS_CERT_FILE)')
    .option('--tls-key-file <PATH>', 'key of the client certificate (env: HOLDFAST_TLS_KEY_FILE)')
    .option(
      '--tls-server-name <NAME>',
      "name to verify in the nodes' certificates (env: HOLDFAST_TLS_SERVER_NAME)",
    )
    .optionsGroup('Options:')
}

/** An option whose values form a list. `whenEmpty` describes the default. */
export function repeatable(flags: string, description: string, whenEmpty = 'none'): Option {
  return new Option(flags, description)
    .argParser((name, names: string[]) => [...names, name])
    .default([], whenEmpty)
}
