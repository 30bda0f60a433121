/** A real node with a password, and clients of its Milvus port for any user. */
import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import type { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { connectMilvus, type MilvusNode, startMilvusNode, succeeded } from './milvus-client.ts'

export const ROOT_PASSWORD = 'root-secret'
export const ROOT = `root:${ROOT_PASSWORD}`

export type RbacNode = MilvusNode & { readonly root: MilvusClient }
/** A privilege or group, a database and a collection. */
export type GrantSpec = readonly [privilege: string, database: string, collection: string]

export async function startRbacNode(t: TestContext, words: readonly string[] = []): Promise<RbacNode> {
  const node = await startMilvusNode(t, ['--password', ROOT_PASSWORD, ...words])
  return { ...node, root: await connectMilvus(t, node, { token: ROOT }) }
}

export function tokenOf(user: string): string {
  return `${user}:${user}-secret`
}

/** Creates a user with a role of the same name. Returns the user's token. */
export async function addUser(
  { root }: RbacNode,
  name: string,
  grants: readonly GrantSpec[],
): Promise<string> {
  await succeeded(root.createUser({ username: name, password: `${name}-secret` }))
  await succeeded(root.createRole({ roleName: name }))
  await succeeded(root.grantRole({ username: name, roleName: name }))
  for (const [privilege, db_name, collection_name] of grants)
    await succeeded(root.grantPrivilegeV2({ role: name, privilege, db_name, collection_name }))
  return tokenOf(name)
}

export type RestReply = {
  readonly status: number
  readonly code: number
  readonly message?: string
  readonly data?: unknown
}

export async function rest(
  { address }: MilvusNode,
  token: string | null,
  route: string,
  body: object = {},
): Promise<RestReply> {
  const response = await fetch(`http://${address}/v2/vectordb/${route}`, {
    method: 'POST',
    headers: token === null ? {} : { authorization: `Bearer ${token}` },
    body: JSON.stringify(body),
  })
  return { status: response.status, ...((await response.json()) as Omit<RestReply, 'status'>) }
}

/** Asserts that the call is denied. The Node.js SDK throws the gRPC error. */
export function denied(call: Promise<unknown>, message: RegExp = /permission deny/): Promise<void> {
  return assert.rejects(call, { code: 7, details: message })
}
