/** Runs every file twice: through `open()` and through `connect()`. The outside suites require Vitest. */
export default {
  // The adapters must use the same copies of their peers as the tests.
  resolve: { dedupe: ['better-auth', '@better-auth/core', '@langchain/langgraph-checkpoint'] },
  test: {
    globals: true,
    silent: 'passed-only',
    maxWorkers: 1,
    isolate: false,
    testTimeout: 600_000,
    hookTimeout: 600_000,
    env: { BETTER_AUTH_TELEMETRY: '0', LANGSMITH_TRACING: 'false', LANGCHAIN_TRACING_V2: 'false' },
    server: { deps: { external: [/^(?!.*\/src\/adapters\/).*\.ts$/] } },
    projects: ['open', 'connect'].map((name) => ({
      extends: true,
      test: { name, provide: { transport: name } },
    })),
  },
}
