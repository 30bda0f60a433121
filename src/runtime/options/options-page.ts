/** Generates docs/reference/options.md from the option table. Pure. */
import {
  environmentVariable,
  mayStandInFile,
  OPTION_NAMES,
  type OptionName,
  SECTIONS,
  specOf,
} from './option-table.ts'

const INTRODUCTION = `# Options of \`holdfast start\`

<!-- Written by tools/generators/write-options-page.ts from src/runtime/options/option-table.ts: change that, not this. -->

Set an option as a flag (\`--redis-port 6379\`), an environment variable (\`HOLDFAST_REDIS_PORT=6379\`) or a key
(\`redis-port: 6379\`) in the YAML file named by \`--config\` or \`HOLDFAST_CONFIG\`. Flags override the environment, which
overrides the file. \`password\` and \`password-file\` count as one setting for this purpose, as do \`backup-key\` and
\`backup-key-file\`. An invalid value is an error even if it is overridden. Empty variables and Kubernetes service links
(\`HOLDFAST_PEER_PORT=tcp://…\`) are ignored, but an empty variable of a secret is [an error](../operations/security.md#a-missing-secret).

\`\`\`yaml
# holdfast.yaml
data-dir: /var/lib/holdfast
node-id: n1
host: 10.0.0.1
password-file: /etc/holdfast/password
max-memory: 2GiB
\`\`\`

For a three-node cluster, see [Deployment](../operations/first-cluster.md).

\`holdfast config check FILE\` validates a file, and the files that it refers to, without starting a node.

## Value syntax

| Type | Examples | Notes |
|---|---|---|
| Size | \`512MiB\`, \`512Mi\`, \`1gb\`, \`1073741824\` | Case-insensitive. \`Gi\` and \`GiB\` are powers of 1,024; \`G\` and \`GB\` are powers of 1,000 (unlike \`gb\` in redis.conf). |
| Duration | \`150ms\`, \`5min\`, \`1h30m\`, \`7d\` | The unit is required. \`M\` is rejected as ambiguous. |
| Boolean | \`true\`, \`no\`, \`on\`, \`0\` | Case-insensitive. |
| List | \`n1,n2\`, \`[n1, n2]\` | \`join: []\` is the same as omitting \`join\`. |
| Path | \`./data\`, \`~/data\` | Relative to the working directory. \`~\` is expanded unless the literal path already holds data. |

References such as \`\${NAME}\` are not expanded. They are an error in \`password\` and in a \`data-dir\` that does not exist, and
otherwise cause a warning. Configuration, password and key files may be UTF-8 or
UTF-16 with a byte order mark, and may have any line ending.
`

export function renderOptionsPage(): string {
  return INTRODUCTION + SECTIONS.map(renderSection).join('')
}

function renderSection(section: (typeof SECTIONS)[number]): string {
  const names = OPTION_NAMES.filter((name) => specOf(name).section === section)
  return `\n## ${section}\n${names.map(renderOption).join('')}`
}

function renderOption(name: OptionName): string {
  const { kind, default: value, computedDefault = 'none', summary, detail } = specOf(name)
  const flag = kind.placeholder === '' ? `--${name}` : `--${name} ${kind.placeholder}`
  const places = [
    `\`${flag}\``,
    `\`${environmentVariable(name)}\``,
    ...(mayStandInFile(name) ? [] : ['not in the file']),
  ]
  const rows = [
    `${summary}.${detail === undefined ? '' : ` ${detail}`}`,
    '',
    `- ${places.join(' · ')}`,
    `- Allowed: ${kind.allowed}`,
    `- Default: ${value === null ? computedDefault : `\`${kind.show(value)}\``}`,
  ]
  return `\n### ${name}\n\n${rows.join('\n')}\n`
}
