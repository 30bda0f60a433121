import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { inspect } from 'node:util'
import { isErrorName } from '../../base/errors/error-catalogue.ts'
import { storageError } from '../../base/errors/errors.ts'
import { fromService } from './service-error.ts'
import { GRPC_ERRORS, GRPC_NAMES, HTTP_ERRORS, SERVICE_ERRORS } from './service-error-table.ts'

function make(message: string, fields: object): Error {
  return Object.assign(new Error(message), fields)
}

describe('service errors', () => {
  // Each error as its SDK throws it, and the catalogue name and type that it must map to.
  const CASES: readonly (readonly [string, Error, string, string])[] = [
    [
      'S3 throttles',
      make('Please reduce your request rate.', { name: 'SlowDown', $metadata: { httpStatusCode: 503 } }),
      'serviceBusy',
      'resourceExhausted',
    ],
    [
      'S3, no error code',
      make('UnknownError', { name: '503', $metadata: { httpStatusCode: 503 } }),
      'serviceFailed',
      'temporary',
    ],
    [
      'S3, secret',
      make('The request signature we calculated …', {
        name: 'SignatureDoesNotMatch',
        $metadata: { httpStatusCode: 403 },
      }),
      'authenticationFailed',
      'permission',
    ],
    [
      'S3, policy',
      make('Access Denied', { name: 'AccessDenied', $metadata: { httpStatusCode: 403 } }),
      'serviceAccessDenied',
      'permission',
    ],
    [
      'S3, no credentials',
      make('Could not load credentials', { name: 'CredentialsProviderError' }),
      'clientConfiguration',
      'configuration',
    ],
    [
      'Azure, missing',
      make('The specified blob does not exist.', {
        name: 'RestError',
        code: 'BlobNotFound',
        statusCode: 404,
      }),
      'objectMissing',
      'permanent',
    ],
    [
      'Azure, busy',
      make('', { name: 'RestError', code: 'ServerBusy', statusCode: 503 }),
      'serviceBusy',
      'resourceExhausted',
    ],
    [
      'Azure, refused',
      make('connect ECONNREFUSED', { name: 'RestError', code: 'ECONNREFUSED' }),
      'connectionRefused',
      'network',
    ],
    [
      'Google, condition',
      make('…', { code: 412, errors: [{ reason: 'conditionNotMet' }] }),
      'objectChanged',
      'permanent',
    ],
    [
      'Google, rate',
      make('…', { code: 403, errors: [{ reason: 'rateLimitExceeded' }] }),
      'serviceBusy',
      'resourceExhausted',
    ],
    ['Google, only a status', make('…', { code: 502 }), 'serviceFailed', 'temporary'],
    [
      'gRPC',
      make('14 UNAVAILABLE: no connection', { code: 14, details: 'no connection' }),
      'connectionFailed',
      'network',
    ],
    [
      'gRPC, wrapped',
      new Error('call failed', { cause: make('x', { code: 15, details: 'lost' }) }),
      'checksumMismatch',
      'corruption',
    ],
    [
      'a socket',
      make('read ECONNRESET', { code: 'ECONNRESET', errno: -104, syscall: 'read' }),
      'connectionLost',
      'network',
    ],
    ['a programming error', new TypeError('x is undefined'), 'internalError', 'permanent'],
  ]
  for (const [title, thrown, name, type] of CASES) {
    test(`${title}: ${name}`, () => {
      const error = fromService(thrown, { operation: 'get' })
      assert.deepEqual([error.name, error.type, error.context['operation']], [name, type, 'get'])
    })
  }

  test('every table entry maps to an error that exists in the catalogue', () => {
    for (const name of [SERVICE_ERRORS, HTTP_ERRORS, GRPC_ERRORS].flatMap((table) => Object.values(table)))
      assert(isErrorName(name))
    assert.deepEqual(Object.keys(GRPC_NAMES), Object.keys(GRPC_ERRORS))
  })

  test('a StorageError is returned unchanged', () => {
    const error = storageError('objectExists')
    assert.equal(fromService(error, {}), error)
  })

  test('signed request headers in an SDK error are not retained', () => {
    const request = { headers: { authorization: 'AWS4-HMAC-SHA256 hunter2' } }
    const error = fromService(
      make('Access Denied', { name: 'AccessDenied', request, $response: request }),
      {},
    )
    assert.doesNotMatch(inspect(error, { depth: 9, showHidden: true }), /hunter2/)
  })
})
