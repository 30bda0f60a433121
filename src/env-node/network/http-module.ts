/**
 * Loads `node:http` without an `import`, which would evaluate its `WebSocket` getter. That getter loads all of undici and
 * slows every start.
 */
export const { createServer, request, STATUS_CODES } = process.getBuiltinModule('node:http')
