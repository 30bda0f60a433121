/** Authentication errors (3xxx). */
import type { ErrorRow } from './error-row.ts'

export const AUTH_ERRORS = {
  authenticationFailed: {
    code: 3010,
    type: 'permission',
    healsByItself: false,
    redis: 'WRONGPASS',
    httpStatus: 401,
    what: 'The credentials were not accepted.',
    hint: 'Check user name and password.',
  },
  tooManyLogins: {
    code: 3030,
    type: 'resourceExhausted',
    healsByItself: true,
    redis: 'TRYAGAIN',
    httpStatus: 429,
    what: 'Too many logins failed or are waiting, so the credentials were not checked.',
    hint: 'Check the user name and password, and retry in a few seconds.',
  },
  usersUnavailable: {
    code: 3031,
    type: 'temporary',
    healsByItself: true,
    redis: 'TRYAGAIN',
    httpStatus: 503,
    what: 'This node cannot confirm with the control group that its copy of the users is current.',
    hint: 'Retry, or use another node. The users default and root work without the control group.',
  },
} as const satisfies Record<string, ErrorRow>
