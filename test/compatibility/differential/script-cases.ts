/** Scripting calls whose replies must equal those of Redis 7.2, in order. Each case starts from an empty server. */
import { createHash } from 'node:crypto'
import { crc64 } from '../../../src/state/keys/dump/crc64.ts'
import type { Call } from './random-commands.ts'

const sha = (source: string): string => createHash('sha1').update(source).digest('hex')
const evalEach = (...sources: readonly string[]): Call[] => sources.map((source) => ['eval', source, '0'])
const returnEach = (...values: readonly string[]): Call[] =>
  evalEach(...values.map((value) => `return ${value}`))
const load = (body: string, header = '#!lua name=lib'): Call => ['function', 'load', `${header}\n${body}`]

const LIBRARY = `#!lua name=counters
local function add(keys, args) return redis.call('incrby', keys[1], args[1]) end
redis.register_function('add', add)
`
const READER = `#!lua name=readers
redis.register_function{function_name = 'Read', description = 'reads', flags = {'allow-stale', 'no-writes'},
  callback = function(keys, args) return redis.call(args[1], keys[1]) end}
`

export const SCRIPT_CASES: Readonly<Record<string, readonly Call[]>> = {
  'return values': returnEach(
    ...['', 'nil', 'true', 'false', '3.99', '-3.99', '2^53', '2^62', "'a\\0b'", '1, 2', '{}', '{1, nil, 3}'],
    ...[
      '{1, false, true, {2, {3}}}',
      '{1, function() end, 2}',
      "{ok = 'fine'}",
      '{ok = 1}',
      "{ok = 'a\\r\\nb'}",
    ],
    ...[
      "{err = 'MY error'}",
      "{err = 'a\\r\\nb c'}",
      "{1, {err = 'ERR inner'}}",
      '{double = 3.5}',
      '{double = 1/0}',
    ],
    ...['{map = {a = 1}}', '{set = {a = true}}', "{verbatim_string = {format = 'txt', string = 'hi'}}"],
    ...[
      "redis.status_reply('A')",
      "redis.error_reply('A')",
      "redis.error_reply('A b')",
      "redis.error_reply('-A b')",
    ],
    ...['redis.error_reply()', 'redis.status_reply(1)', "redis.sha1hex('')", 'redis.sha1hex(12)', '_VERSION'],
    ...['setmetatable({}, {__index = function() return 1 end})', 'redis.replicate_commands()', 'cjson.null'],
  ),
  errors: evalEach(
    ...['return +', "error('boom')", "\n\nerror({err = 'MY own'})", 'error()', 'error(7)'],
    ...[
      'return nosuch',
      'x = 1',
      'redis.call = 1',
      'return nil + 1',
      'return os',
      'return print',
      'loadfile()',
    ],
    ...["local function f() return redis.call('nosuch') + 1 end\nf()", 'redis.call()', "redis.call('get')"],
    ...[
      "redis.call('get', {})",
      "redis.call('get', true)",
      "redis.call('multi')",
      "redis.call('eval', '', 0)",
    ],
    ...["redis.call('set', 'a', 'x') redis.call('incr', 'a')", "return redis.call('get', 'a')"],
    ...[
      "return redis.pcall('incr', 'a')",
      "return redis.pcall('hget', 'a', 'f').err",
      "return redis.pcall('nosuch')",
    ],
    ...[
      "return {pcall(redis.call, 'incr', 'a')}",
      "return {pcall(error, 'x')}",
      'redis.sha1hex()',
      'redis.setresp(4)',
    ],
    ...[
      'redis.log(9, 1)',
      "return string.format('%d', 'x')",
      'return math.random(0)',
      "return cjson.decode('{')",
    ],
    ...['setmetatable(_G, {})', "getmetatable('').__index = 1", "rawset(_G, 'a', 1)"],
  ),
  numbers: returnEach(
    ...[
      '1798359601828 * 4096 + 1',
      '-2^40',
      '0.1',
      '1/3',
      '1e100',
      '2^53',
      '1e15',
      '1e9',
      '-1e-7',
      '1/0',
    ].map((number) => `tonumber(redis.call('echo', ${number})) == ${number}`),
    ...['1798359601828 * 4096 + 1', '1798359601828', '0.1', '1/3', '-5', '2^31'].map(
      (n) => `redis.call('echo', ${n})`,
    ),
    "string.format('%d %i %5d|%-18d|%018d %+d %.16d', 2^40, -2^40, -7, 2^41, -2^42, 2^33, 2^34)",
    "string.format('%x %X %#x %o %u %%d %s %5.2f', 2^40 + 10, 2^45 + 11, 2^33, 2^35, 2^32, 2^40, -2.5)",
    "('%d'):format('1798359601828')",
    "{tonumber('ffffffffff', 16), tonumber('0x1F', 16), tonumber(' 101 ', 2), tonumber('zzzzzzzz', 36)}",
    "{tonumber('9', 8) == nil, tonumber('1e3'), tonumber('x') == nil, tostring(1e15), tostring(2^53), 10 / 2 .. ''}",
    '(function() math.randomseed(10) return {tostring(math.random()), math.random(100), math.random(5, 9)} end)()',
  ),
  libraries: returnEach(
    "struct.pack('>I8<i8lB', 2^50 + 1, -2^40, -2, 7)",
    "{struct.unpack('>I8<i8lB', struct.pack('>I8<i8lB', 2^50 + 1, -2^40, -2, 7))}",
    "{struct.unpack('<Lc0sxi6', struct.pack('<Lc0sxi6', 2, 'ab', 'text', -2^35))}",
    "{struct.pack('!8BL', 1, 2), struct.size('!8BL'), struct.size('bT'), struct.pack('>Hd', 1, 2.5)}",
    "cmsgpack.pack({1, 'a', 1798359601828, -1798359601828, 4000000000, 1.5, {k = true}})",
    '{cmsgpack.unpack(cmsgpack.pack(1798359601828, -5, {2^32}))}',
    "cjson.encode({1, 'a/\\n', {k = 1798359601828}, 0.1})",
    `cjson.decode('{"a": [1, "\\\\u00e9", 1798359601828]}').a`,
    '{bit.tobit(2^32 + 5), bit.band(0xff0, 0x0ff), bit.tohex(-1), bit.lshift(1, 31), bit.bswap(1)}',
  ),
  'replies inside scripts': [
    ['hset', 'h', 'f', '1'],
    ...returnEach(
      "redis.call('get', 'x') == false",
      "redis.call('set', 'a', 1)",
      "redis.call('hgetall', 'h')",
    ),
    ...returnEach("redis.call('mget', 'x', 'a')", "redis.call('ping')", "#redis.call('time')"),
    ...[
      "redis.call('hgetall', 'h')",
      "redis.call('hgetall', 'h').map.f",
      "redis.call('get', 'x') == nil",
      'false',
    ].map((value): Call => ['eval', `redis.setresp(3) return ${value}`, '0']),
    ...evalEach("redis.call('select', 3) redis.call('set', 'a', 'three') return redis.pcall('select', 99)"),
    ['get', 'a'],
    ['select', '3'],
    ...returnEach("redis.call('get', 'a')"),
    ['select', '0'],
  ],
  'keys and arguments': [
    ['eval', 'return {KEYS, ARGV}', '2', 'k', '\0\xff', '', 'b'],
    ...['-1', '3', 'x'].map((count): Call => ['eval', 'return 1', count, 'k']),
    ['command', 'getkeys', 'eval', 'return 1', '2', 'a', 'b', 'c'],
  ],
  'the script cache': [
    ['evalsha', sha('return 1'), '0'],
    ['evalsha', 'short', '0'],
    ['script', 'load', 'return 1'],
    ['script', 'load', 'return +'],
    ['eval', 'return 2', '0'],
    ['script', 'exists', sha('return 1'), sha('return 2'), sha('return +'), 'x'],
    ['evalsha', sha('return 1').toUpperCase(), '0'],
    ['flushall'],
    ['evalsha_ro', sha('return 2'), '0'],
    ['script', 'flush', 'x'],
    ['script', 'flush', 'async'],
    ['evalsha', sha('return 1'), '0'],
    ['script', 'kill'],
  ],
  'read-only scripts and flags': [
    ['eval_ro', "return redis.call('get', 'a')", '0'],
    ['eval_ro', "return redis.call('set', 'a', 1)", '0'],
    ['eval_ro', '#!lua\nreturn 1', '0'],
    ['eval_ro', '#!lua flags=no-writes,allow-oom\nreturn 1', '0'],
    ...evalEach("#!lua flags=no-writes\nreturn redis.call('del', 'a')", '#!lua flags=\nreturn 1', '#!lua'),
    ...evalEach('#!js\n', '#!lua flags=x\n', '#!lua x=1\n'),
  ],
  transactions: [
    ['watch', 'a'],
    ['multi'],
    ['set', 'a', '1'],
    ['script', 'load', "return redis.call('incr', 'a')"],
    ['evalsha', sha("return redis.call('incr', 'a')"), '0'],
    ...evalEach("redis.call('incr', 'a') error('late')"),
    ['get', 'a'],
    ['exec'],
    ['watch', 'a'],
    ...evalEach("redis.call('incr', 'a')"),
    ['multi'],
    ...evalEach("redis.call('del', 'a')"),
    ['exec'],
    ['get', 'a'],
  ],
  functions: [
    ['function', 'load', LIBRARY],
    ['function', 'load', LIBRARY],
    ['function', 'load', 'replace', LIBRARY],
    ['function', 'load', 'x', LIBRARY],
    ['function', 'load', LIBRARY.replace('counters', 'other')],
    ['function', 'load', READER],
    ['fcall', 'add', '1', 'n', '5'],
    ['fcall', 'add', '1', 'n', 'x'],
    ['fcall', 'add', 'x'],
    ['fcall_ro', 'add', '1', 'n', '5'],
    ['fcall_ro', 'read', '1', 'n', 'get'],
    ['fcall', 'Read', '1', 'n', 'incr'],
    ['fcall', 'nosuch', '0'],
    ['function', 'list', 'libraryname', 'read*', 'withcode'],
    ['function', 'list', 'libraryname'],
    ['function', 'list', 'x'],
    ['function', 'stats'],
    ['function', 'delete', 'readers'],
    ['function', 'delete', 'readers'],
    ['function', 'list'],
    ['function', 'restore', 'x'],
    ['function', 'flush', 'x'],
    ['function', 'flush'],
    ['fcall', 'add', '1', 'n', '5'],
    ['function', 'kill'],
  ],
  'the order of function errors': [
    ['function', 'flush', 'sync', 'x'],
    ['function', 'restore', 'a', 'b', 'c'],
    ...['\xf6a', '\xf5\x20a', '\0'].map((body) => [
      'function',
      'restore',
      `${body}\n\0${crc64(`${body}\n\0`)}`,
    ]),
    ...['x', '-1', '2'].map((count) => ['fcall', 'nosuch', count]),
    ['evalsha', 'short', 'x'],
    ['evalsha', sha('absent'), 'x'],
  ],
  'forms of registration': [
    ...['"a', '"a b"', '"quoted"'].map((name) =>
      load("redis.register_function('f', function() end)", `#!lua name=${name}`),
    ),
    load("redis.pcall('ping')"),
    ...[
      '1',
      'function_name = {}, callback = f',
      "function_name = 'a', callback = 'x'",
      "function_name = 'a', callback = f, flags = {1}",
      "FUNCTION_NAME = 7, callback = f, description = 1, flags = {'NO-WRITES'}",
    ].map((fields) => load(`local function f() end redis.register_function{${fields}}`)),
    ['function', 'list', 'libraryname', 'lib'],
  ],
  'calls with as many arguments as unpack returns': [7_997, 7_999].flatMap((count) =>
    evalEach(
      `local t = {} for i = 1, ${count} do t[i] = i end return redis.call('rpush', 'l', 'x', unpack(t))`,
    ),
  ),
  'SORT of a set BY nosort': [
    ['sadd', 's', 'pear', 'apple', 'fig'],
    ['rpush', 'l', 'pear', 'apple', 'fig'],
    ...returnEach(
      "redis.call('sort', 's', 'by', 'nosort')",
      "redis.call('sort_ro', 's', 'get', '#', 'BY', 'nosort', 'desc', 'limit', 0, 2)",
      "redis.call('sort', 'l', 'by', 'nosort')",
    ),
  ],
  'invalid libraries': [
    ['function', 'load', 'return 1'],
    ...['#!lua', '#!js name=a', '#!lua name=a-b', '#!lua name=a name=b', '#!lua x=1'].map((line) =>
      load('', line),
    ),
    load('return 1'),
    load('return +'),
    load("redis.register_function('a-b', function() end)"),
    load("redis.register_function('a', 1)"),
    load("redis.register_function{function_name = 'a', callback = function() end, flags = {'x'}}"),
    load("redis.register_function('a', function() end) redis.register_function('a', function() end)"),
    load("redis.call('set', 'a', 1)"),
  ],
}
