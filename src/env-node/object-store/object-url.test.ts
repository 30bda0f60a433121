import assert from 'node:assert/strict'
import { test } from 'node:test'
import { StorageError } from '../../base/errors/errors.ts'
import { isDirectoryPath, parseObjectUrl } from './object-url.ts'

test('a drive letter begins a path only on Windows', () => {
  const texts = ['', 'a', './a:b', 's3://a', 'file:///C:/a', 'C:\\a', 'c:/a']
  const pathsOn = (platform: string): string[] => texts.filter((text) => isDirectoryPath(text, platform))
  assert.deepEqual(pathsOn('linux'), ['a', './a:b'])
  assert.deepEqual(pathsOn('win32'), ['a', './a:b', 'C:\\a', 'c:/a'])
})

test('parses the URL of each kind of store', () => {
  assert.deepEqual(parseObjectUrl('file:///mnt/my%20backups/'), {
    kind: 'directory',
    directory: '/mnt/my backups',
  })
  assert.deepEqual(
    parseObjectUrl('s3://My-bucket.1/a/b/?region=eu-central-1&endpoint=https://s3.example.com:9000'),
    {
      kind: 's3',
      bucket: 'My-bucket.1',
      prefix: 'a/b/',
      endpoint: 'https://s3.example.com:9000',
      region: 'eu-central-1',
      account: null,
      location: 's3://My-bucket.1/a/b',
    },
  )
  const azure = parseObjectUrl('azure://container?account=name')
  assert(azure.kind === 'azure')
  assert.deepEqual([azure.prefix, azure.account, azure.location], ['', 'name', 'azure://container'])
  assert.equal(parseObjectUrl('gs://bucket').kind, 'google')
})

test('an invalid store URL is rejected with the reason and without its secrets', () => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ['/mnt/backups', /specified as a URL/],
    ['', /specified as a URL/],
    ['http://example.com/a', /not a supported object store/],
    ['s3://key:hunter2@bucket/a', /no credentials/],
    ['s3://bucket/a?secret=hunter2', /secret is not one of its parameters: endpoint, region/],
    ['azure://bucket/a?sig=hunter2', /sig is not one of its parameters/],
    ['s3://bucket/a?endpoint=http://me:hunter2@host', /endpoint must begin/],
    ['s3://bucket/a?endpoint=host:9000', /endpoint must begin/],
    ['azure://bucket/a?account=example.com/', /the account may contain only/],
    ['s3://bucket/a?region=example.com/', /the region may contain only/],
    ['s3://bucket/a b', /a prefix may contain only letters/],
    ['s3://bucket/a//b', /a prefix may contain only letters/],
    [`s3://bucket/${'a/'.repeat(150)}a`, /at most 256/],
    ['s3:///a', /not a valid bucket name/],
    ['s3://bucket/a#b', /must not have a #/],
    ['file://host/a', /three slashes/],
    ['file:///a?b=c', /no parameters/],
  ]
  for (const [url, reason] of cases) {
    assert.throws(
      () => parseObjectUrl(url),
      (error: unknown) => {
        assert(error instanceof StorageError, url)
        assert.equal(error.name, 'invalidConfiguration')
        assert.match(error.message, reason)
        assert.doesNotMatch(error.message, /hunter2/)
        return true
      },
    )
  }
})
