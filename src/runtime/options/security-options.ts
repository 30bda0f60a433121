/** The rows of the option table for the password and TLS (docs/operations/security.md). */
import { pathKind, secretKind, switchKind } from './value-kinds.ts'

export const SECURITY_OPTIONS = {
  password: {
    kind: secretKind,
    default: null,
    summary: 'Password that clients and joining nodes authenticate with',
    detail:
      'Command-line arguments are visible to all users of the host. Prefer `password-file`, the environment' +
      ' or the configuration file.',
    section: 'Security',
    secret: true,
  },
  'password-file': {
    kind: pathKind,
    default: null,
    summary: 'File whose first line is the password',
    section: 'Security',
  },
  'allow-no-password': {
    kind: switchKind,
    default: false,
    summary: 'Serve without a password, although the data directory has had one or has users',
    detail:
      'Every client is then an administrator. See [Security](../operations/security.md#a-missing-secret).',
    section: 'Security',
  },
  'force-insecure-bind': {
    kind: switchKind,
    default: false,
    summary: 'Allow unauthenticated access on a non-loopback address',
    section: 'Security',
  },
  'peer-tls-dir': {
    kind: pathKind,
    default: null,
    summary: 'Directory with ca.crt, tls.crt and tls.key; enables mutual TLS between nodes',
    detail:
      'Every node needs a certificate from the same CA, which should be dedicated to the cluster. Renewed ' +
      'files are reloaded within a minute. See [Certificates](../operations/first-cluster.md#certificates).',
    section: 'Security',
  },
  'client-tls-dir': {
    kind: pathKind,
    default: null,
    summary: 'Directory with tls.crt and tls.key; requires TLS on the Redis, Milvus, HTTP and eRaft ports',
    detail:
      'Health probes are also answered without TLS. Renewed files are reloaded within seconds. See ' +
      '[Security](../operations/security.md#client-tls).',
    section: 'Security',
  },
  'client-ca-file': {
    kind: pathKind,
    default: null,
    summary: 'CA certificates in PEM format; clients must present a certificate that one of them issued',
    detail: 'Requires `client-tls-dir`. Clients still need the password, if one is set.',
    section: 'Security',
  },
} as const
