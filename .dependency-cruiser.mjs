/**
 * The layer rules (ARCHITECTURE.md). Imports of types count too.
 *
 * TypeScript 7 has no compiler for dependency-cruiser to use, and without one it finds no modules
 * and reports success; so the parser is named here, and `tools/layers.ts` fails when too few
 * modules were seen. `tools/layers.test.ts` plants violations to prove that the rules report them.
 */
const BELOW_SERVER = 'base|env|raft|state|storage|replica|redis|milvus'
const BELOW_COMMANDS = `${BELOW_SERVER}|server|env-node|api|runtime|client|library`

/** Each layer, and the other layers that it may import. */
const may = {
  base: '',
  env: 'base',
  raft: 'base',
  'state/keys': 'base',
  'state/tables': 'base',
  'state/cluster': 'base',
  'state/auth': 'base',
  'state/machines': 'base|state',
  storage: 'base|env',
  replica: 'base|env|raft|storage',
  redis: 'base|state/keys|state/auth',
  milvus: 'base|state/tables|state/auth',
  dashboard: '',
  server: `${BELOW_SERVER}|dashboard`,
  'env-node': 'base|env',
  api: 'base|env|state/keys|state/tables|state/auth|redis|dashboard|server',
  runtime: `${BELOW_SERVER}|server|env-node|api`,
  client: 'base|env',
  library: 'base|env|state/keys|state/tables|state/auth|redis|server|env-node|api|runtime|client',
  'cli-support': BELOW_COMMANDS,
  transfer: `${BELOW_COMMANDS}|cli-support`,
  drills: `${BELOW_COMMANDS}|cli-support`,
  cli: `${BELOW_COMMANDS}|cli-support|transfer|drills`,
}

/** The directories whose folders are layers too, lowest first. A folder may import only those before it. */
const ORDERED_FOLDERS = {
  replica: [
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
  ],
  server: [
    'common',
    'routing',
    'control',
    'views',
    'tables',
    'export-format',
    'upkeep',
    'backup',
    'placement',
    'gateway',
    'monitoring',
    'node',
  ],
  'state/tables': [
    'common',
    'refusals',
    'columns',
    'values',
    'shard',
    'distance',
    'text',
    'filter',
    'scalar-index',
    'jobs',
    'catalog',
    'snapshot',
    'view',
    'request',
    'executor',
  ],
  'server/tables': [
    'catalog',
    'shards',
    'activity',
    'index-copies',
    'feeds',
    'reader',
    'frames',
    'outbox',
    'call',
    'reads',
    'search',
    'store',
    'constraints',
    'statements',
    'queue',
    'commits',
    'procedures',
    'compaction',
    'definitions',
    'service',
  ],
  'server/backup': [
    'objects',
    'format',
    'lease',
    'create',
    'freeze',
    'restore',
    'retention',
    'archive',
    'service',
    'handover',
    'snapshots',
  ],
}

/** The layers that may do I/O and use packages. */
const EDGE_LAYERS = 'adapters|env-node|api|runtime|library|client|cli-support|transfer|drills|cli'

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

const orderedFolders = Object.entries(ORDERED_FOLDERS).flatMap(([parent, folders]) => [
  ...folders.map((folder, position) =>
    ban(
      `order-${parent}/${folder}`,
      `${parent}/${folder} may know only the folders below it`,
      from(`${parent}/${folder}`),
      {
        path: `^src/${parent}/`,
        pathNot: `^src/${parent}/(${folders.slice(0, position + 1).join('|')})/`,
      },
    ),
  ),
  ban(
    `known-folder-${parent}`,
    `a file of src/${parent} belongs in one of its listed folders`,
    { path: `^src/${parent}/`, pathNot: `^src/${parent}/(${folders.join('|')})/` },
    {},
  ),
])

export default {
  forbidden: [
    ...layers,
    ...orderedFolders,
    ban(
      'node-context',
      'only the code that assembles a node sees all of its subsystems',
      from('(?!server/node/)[^/]+'),
      {
        path: '^src/server/node/wiring/node-context[.]ts$',
      },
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
      'the library calls the table service, and knows no Milvus method',
      from('(api|library)'),
      { path: '^src/server/gateway/milvus/' },
    ),
    ban(
      'service-below-milvus',
      "of a node's parts, only the Milvus gateway and the format of exports know Milvus' messages",
      from('server/(?!gateway/milvus/|export-format/)[^/]+'),
      { path: '^src/milvus/' },
    ),
    ban('io-behind-env', 'only env-node and the layers above it do I/O', from(`(?!(${EDGE_LAYERS})/)[^/]+`), {
      dependencyTypes: ['core'],
      pathNot: PURE_NODE_MODULES,
    }),
    ban(
      'few-dependencies',
      'packages are for the edges',
      from(`(?!(${EDGE_LAYERS}|dashboard|milvus)/)[^/]+`),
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
