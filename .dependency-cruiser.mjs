/**
 * Who may import whom. `may` is the table of ARCHITECTURE.md: each layer, and the layers it may
 * know besides itself. Type-only imports count: knowing a type is knowing.
 *
 * TypeScript 7 has no compiler for dependency-cruiser to use, and without one it finds no modules
 * and reports success; so the parser is named here, and `tools/layers.ts` fails when too few
 * modules were seen. `tools/layers.test.ts` proves with planted violations that each rule bites.
 */
const may = {
  base: '',
  dashboard: '',
  env: 'base',
  raft: 'base',
  kv: 'base',
  collections: 'base',
  cluster: 'base',
  auth: 'base',
  storage: 'base|env',
  replica: 'base|env|raft|storage',
  redis: 'base|kv|auth',
  milvus: 'base|collections|auth',
  server: 'base|dashboard|env|raft|storage|kv|collections|cluster|auth|replica|redis|milvus',
  'env-node': 'base|env',
  api: 'base|dashboard|env|kv|collections|auth|redis|server',
  runtime: 'base|env|raft|storage|kv|collections|cluster|auth|replica|redis|milvus|server|env-node|api',
  library: 'base|env|kv|collections|auth|redis|server|env-node|api|runtime|client',
  client: 'base|env',
  cli: 'client|base|env|raft|storage|kv|collections|cluster|auth|replica|redis|milvus|server|env-node|runtime|api|library',
}

/** The folders of src/replica, lowest first. Each may import only those before it. */
const REPLICA_FOLDERS = [
  'state',
  'common',
  'transport',
  'stream',
  'lifecycle',
  'log',
  'catch-up',
  'snapshot',
  'memory',
  'apply',
  'read',
  'write',
  'health',
  'group',
  'repair',
  'host',
]

/** Node's modules that compute and do nothing else. */
const PURE_NODE_MODULES = '^(node:)?(assert|buffer|zlib|crypto|util)(/|$)'

const from = (layer) => ({ path: `^src/${layer}/`, pathNot: '[.]test[.]ts$' })
const ban = (name, comment, fromWhere, toWhere) => ({
  name,
  comment,
  severity: 'error',
  from: fromWhere,
  to: toWhere,
})

const layers = Object.entries(may).map(([layer, below]) =>
  ban(
    `layer-${layer}`,
    `${layer} may know ${below === '' ? 'nothing else' : below.replaceAll('|', ', ')}`,
    from(layer),
    {
      path: '^src/',
      pathNot: `^src/(${below === '' ? layer : `${layer}|${below}`})/`,
    },
  ),
)

const replicaFolders = REPLICA_FOLDERS.map((folder, position) =>
  ban(
    `replica-${folder}`,
    `replica/${folder} may know only the folders below it`,
    from(`replica/${folder}`),
    {
      path: '^src/replica/',
      pathNot: `^src/replica/(${REPLICA_FOLDERS.slice(0, position + 1).join('|')})/`,
    },
  ),
)

export default {
  forbidden: [
    ...layers,
    ...replicaFolders,
    ban(
      'known-replica-folder',
      'a file of src/replica belongs in one of its listed folders',
      { path: '^src/replica/', pathNot: `^src/replica/(${REPLICA_FOLDERS.join('|')})/` },
      {},
    ),
    ban(
      'known-layer',
      'a new folder of src needs a row in the table of layers',
      {
        path: '^src/',
        pathNot: `^src/((${Object.keys(may).join('|')}|adapters)/|(index|connect)[.]ts$)`,
      },
      {},
    ),
    ban('adapters-on-public-api', 'an adapter uses only what an application can', from('adapters'), {
      path: '^src/',
      pathNot: '^src/(adapters/|connect[.]ts$)',
    }),
    ban(
      'api-without-milvus',
      'the library calls the collection service, and knows no Milvus method',
      from('(api|library)'),
      { path: '^src/server/collections/milvus/' },
    ),
    ban(
      'service-below-milvus',
      'Milvus methods call the collection service, never the reverse',
      from('server/collections(?!/milvus/)'),
      {
        path: '^src/(server/collections/milvus/|milvus/messages[.]ts$)',
      },
    ),
    ban(
      'io-behind-env',
      'only env-node and the layers above it do I/O',
      from('(?!adapters/|env-node/|api/|runtime/|library/|client/|cli/)[^/]+'),
      {
        dependencyTypes: ['core'],
        pathNot: PURE_NODE_MODULES,
      },
    ),
    ban(
      'few-dependencies',
      'packages are for the edges',
      from('(?!adapters/|dashboard/|milvus/|env-node/|api/|runtime/|library/|client/|cli/)[^/]+'),
      {
        dependencyTypes: ['npm', 'npm-dev', 'npm-optional', 'npm-peer'],
        // The stemmer is a pure function, and its results are never replicated.
        pathNot: 'node_modules/porter2/',
      },
    ),
    ban('no-dev-dependencies', 'what runs must be installed where it runs', from('[^/]+'), {
      dependencyTypes: ['npm-dev'],
      dependencyTypesNot: ['npm-peer'],
      pathNot: '^node_modules/@types/',
    }),
    ban('ship-no-tests', 'the product knows nothing of what tests it', from('[^/]+'), {
      path: '^(sim|test|bench|tools)/|[.]test[.]ts$',
    }),
    ban('no-cycle', 'two files that need each other are one file, or three', {}, { circular: true }),
    ban(
      'no-dead-file',
      'nothing imports it and it is no entry',
      {
        orphan: true,
        path: '^src/',
        pathNot: '([.]d[.]ts|[.]test[.]ts)$',
      },
      {},
    ),
    // The library tests, TypeDoc and the example's models have their own package.json, which `npm ci` does not install.
    ban(
      'resolves',
      'the import leads nowhere',
      {
        pathNot:
          '^test/compatibility/(adapters|redis-libraries)/.*[.]mjs$|^(tools/api-reference|examples/rag/models)/.*[.]js$',
      },
      { couldNotResolve: true },
    ),
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    parser: 'swc',
    tsPreCompilationDeps: true,
    enhancedResolveOptions: {
      extensions: ['.ts', '.js', '.mjs', '.json', '.d.ts'],
      exportsFields: ['exports'],
      conditionNames: ['holdfast-source', 'import', 'require', 'node', 'types', 'default'],
    },
  },
}
