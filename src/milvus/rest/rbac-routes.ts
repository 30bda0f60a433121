/** REST routes for users, roles, grants and privilege groups. */
import { Buffer } from 'node:buffer'
import { z } from 'zod'
import { type Entity, type GrantEntity, nameIn } from '../rbac/grant-codec.ts'
import { invalid } from './rest-error.ts'
import { command, FLAG, NAME, NAMES, OPTIONAL_TEXT, type Route, type Routes, route } from './route.ts'

const [ADD, REMOVE] = [0, 1]
const USER = { userName: NAME }
const ROLE = { roleName: NAME }
const GROUP = { privilegeGroupName: NAME }
const DESCRIPTION = { description: z.string().optional() }

function toBase64(password: string): string {
  return Buffer.from(password).toString('base64')
}

function membership(type: number): Route {
  return command('OperateUserRole', { ...USER, ...ROLE }, (body) => ({
    username: body.userName,
    role_name: body.roleName,
    type,
  }))
}

function grantV1(type: number): Route {
  return route({ ...ROLE, objectType: NAME, objectName: NAME, privilege: NAME }, async (call, body) => {
    const entity: GrantEntity = {
      role: { name: body.roleName },
      object: { name: body.objectType },
      object_name: body.objectName,
      grantor: { privilege: { name: body.privilege } },
      db_name: call.database,
    }
    await call.rpc('OperatePrivilege', { entity, type })
    return {}
  })
}

function grantV2(type: number): Route {
  return command('OperatePrivilegeV2', { ...ROLE, collectionName: NAME, privilege: NAME }, (body) => ({
    role: { name: body.roleName },
    grantor: { privilege: { name: body.privilege } },
    collection_name: body.collectionName,
    type,
  }))
}

function groupMembers(type: number): Route {
  return command('OperatePrivilegeGroup', { ...GROUP, privileges: NAMES }, (body) => ({
    group_name: body.privilegeGroupName,
    privileges: body.privileges.map((name) => ({ name })),
    type,
  }))
}

export const RBAC_ROUTES: Routes = {
  'users/create': command('CreateCredential', { ...USER, ...DESCRIPTION, password: NAME }, (body) => ({
    username: body.userName,
    password: toBase64(body.password),
    description: body.description,
  })),
  'users/update_password': command(
    'UpdateCredential',
    { ...USER, ...DESCRIPTION, password: OPTIONAL_TEXT, newPassword: OPTIONAL_TEXT },
    (body) => ({
      username: body.userName,
      oldPassword: toBase64(body.password),
      newPassword: toBase64(body.newPassword),
      description: body.description,
    }),
  ),
  'users/drop': command('DeleteCredential', USER, (body) => ({ username: body.userName })),
  'users/list': route(
    {},
    async (call) => (await call.rpc<{ usernames: string[] }>('ListCredUsers', {})).usernames,
  ),
  'users/describe': route(USER, async (call, { userName }) => {
    const request = { user: { name: userName }, include_role_info: true }
    const [user] = (await call.rpc<{ results: { roles: Entity[] }[] }>('SelectUser', request)).results
    if (user === undefined) throw invalid(`user not found[user=${userName}]`)
    return user.roles.map(nameIn)
  }),
  'users/grant_role': membership(ADD),
  'users/revoke_role': membership(REMOVE),

  'roles/create': command('CreateRole', { ...ROLE, description: OPTIONAL_TEXT }, (body) => ({
    entity: { name: body.roleName, description: body.description },
  })),
  'roles/alter': command('AlterRole', { ...ROLE, description: OPTIONAL_TEXT }, (body) => ({
    role_name: body.roleName,
    description: body.description,
  })),
  'roles/drop': command('DropRole', { ...ROLE, forceDrop: FLAG.default(false) }, (body) => ({
    role_name: body.roleName,
    force_drop: body.forceDrop,
  })),
  'roles/list': route({}, async (call) => {
    const { results } = await call.rpc<{ results: { role: Entity }[] }>('SelectRole', { role: null })
    return results.map(({ role }) => nameIn(role))
  }),
  'roles/describe': route(ROLE, async (call, { roleName }) => {
    const entity: GrantEntity = { role: { name: roleName }, object_name: '', db_name: call.database }
    const { entities } = await call.rpc<{ entities: GrantEntity[] }>('SelectGrant', { entity })
    return entities.map(({ object, object_name, grantor, db_name }) => ({
      objectType: nameIn(object),
      objectName: object_name,
      privilege: nameIn(grantor?.privilege),
      dbName: db_name,
      grantor: nameIn(grantor?.user),
    }))
  }),
  'roles/grant_privilege': grantV1(ADD),
  'roles/revoke_privilege': grantV1(REMOVE),
  'roles/grant_privilege_v2': grantV2(ADD),
  'roles/revoke_privilege_v2': grantV2(REMOVE),

  'privilege_groups/create': command('CreatePrivilegeGroup', GROUP, (body) => ({
    group_name: body.privilegeGroupName,
  })),
  'privilege_groups/drop': command('DropPrivilegeGroup', GROUP, (body) => ({
    group_name: body.privilegeGroupName,
  })),
  'privilege_groups/list': route({}, async (call) => {
    type Reply = { privilege_groups: { group_name: string; privileges: Entity[] }[] }
    const { privilege_groups: groups } = await call.rpc<Reply>('ListPrivilegeGroups', {})
    return {
      privilegeGroups: groups.map(({ group_name, privileges }) => ({
        privilegeGroupName: group_name,
        privileges: privileges.map(nameIn).join(','),
      })),
    }
  }),
  'privilege_groups/add_privileges_to_group': groupMembers(ADD),
  'privilege_groups/remove_privileges_from_group': groupMembers(REMOVE),
}
