/** Pub/sub, blocking commands, client tracking and keyspace notifications: the bytes of a real node against those of redis-server. */
import assert from 'node:assert/strict'
import { createConnection } from 'node:net'
import { after, before, describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { type RunningNodes, startNodes } from './node-endpoint.ts'
import { type Endpoint, type RunningServer, redisServerMissing, startRedisServer } from './redis-server.ts'
import { parseReply } from './resp-reply.ts'

/** A client's name, the line that it sends (or none), and how many replies or messages it then reads. */
type Step = readonly [client: string, line: string, replies?: number]

async function play(endpoint: Endpoint, protocol: string, steps: readonly Step[]): Promise<string[]> {
  const clients = new Map<string, ReturnType<typeof connect>>()
  const transcript: string[] = []
  try {
    for (const [name, line, replies = 1] of steps) {
      const client = clients.get(name) ?? connect(endpoint)
      if (!clients.has(name)) await client.exchange(`HELLO ${protocol}`, 1)
      clients.set(name, client)
      transcript.push(`${name}> ${line}`, await client.exchange(line, replies))
    }
    return transcript
  } finally {
    for (const { socket } of clients.values()) socket.destroy()
  }
}

function connect({ host, port }: Endpoint) {
  const socket = createConnection(port, host).setEncoding('latin1')
  let received = ''
  socket.on('data', (chunk: string) => {
    received += chunk
  })
  const exchange = async (line: string, replies: number): Promise<string> => {
    if (line !== '') socket.write(`${line}\r\n`)
    // Gives a blocking command time to block.
    if (replies === 0) await sleep(50)
    let end = 0
    for (let count = 0, waitedMs = 0; count < replies; waitedMs += 2) {
      assert(waitedMs < 60_000, `port ${port}, "${line}": only ${JSON.stringify(received)}`)
      // A push has the layout of an array.
      const parsed = parseReply(received.slice(end).replace(/^>/, '*'), 0)
      if (parsed === null) await sleep(2)
      else [end, count] = [end + parsed.end, count + 1]
    }
    const bytes = received.slice(0, end)
    received = received.slice(end)
    return bytes
  }
  return { socket, exchange }
}

const PUBSUB: readonly Step[] = [
  ['a', 'UNSUBSCRIBE'],
  ['a', 'SUBSCRIBE one two one', 3],
  ['a', 'PSUBSCRIBE o*'],
  ['a', 'SSUBSCRIBE one'],
  ['a', 'PING'],
  ['a', 'PING hello'],
  ['a', 'GET key'],
  ['b', 'PUBLISH one first'],
  ['b', 'SPUBLISH one second'],
  ['b', 'MULTI\r\nSET key 1\r\nPUBLISH two third\r\nEXEC', 4],
  ['a', '', 4],
  ['b', 'PUBSUB CHANNELS t*'],
  ['b', 'PUBSUB NUMSUB one none'],
  ['b', 'PUBSUB NUMPAT'],
  ['b', 'PUBSUB SHARDCHANNELS'],
  ['b', 'PUBSUB SHARDNUMSUB one'],
  ['b', 'PUBSUB CHANNELS a b'],
  ['a', 'UNSUBSCRIBE two none', 2],
  ['a', 'PUNSUBSCRIBE'],
  ['a', 'SUNSUBSCRIBE'],
  ['a', 'RESET'],
  ['b', 'PUBLISH one unheard'],
  ['a', 'GET key'],
]

const BLOCKING: readonly Step[] = [
  ...['BLPOP q 0.01', 'BRPOPLPUSH q r 0.01', 'BLMOVE q r LEFT LEFT 0.01', 'BZMPOP 0.01 1 z MIN'].map(
    (line): Step => ['a', line],
  ),
  ...['XREAD BLOCK 10 STREAMS s $', 'BLPOP q -1', 'BLPOP q soon', 'XREAD BLOCK 0 STREAMS s'].map(
    (line): Step => ['a', line],
  ),
  ['a', 'BRPOP p q 0', 0],
  ['b', 'RPUSH q 1 2'],
  ['a', ''],
  ['a', 'BLMPOP 0 1 p LEFT COUNT 2', 0],
  ['b', 'RPUSH p 1 2 3'],
  ['a', ''],
  ['a', 'BZPOPMAX z 0', 0],
  ['b', 'ZADD z 1 low 2.5 high'],
  ['a', ''],
  ['b', 'SET text 1'],
  ['a', 'BLMOVE from text LEFT LEFT 0', 0],
  ['b', 'RPUSH from 1'],
  ['a', ''],
  ['b', 'XGROUP CREATE s g $ MKSTREAM'],
  ['a', 'XREADGROUP GROUP g c BLOCK 0 STREAMS s >', 0],
  ['b', 'XADD s 1-1 f v'],
  ['a', ''],
]

const TRACKING: readonly Step[] = [
  ...(
    'ON PREFIX a,ON BCAST OPTIN,ON OPTIN OPTOUT,ON REDIRECT 999999,ON REDIRECT x,ON PREFIX,ON WHAT,' +
    'ON BCAST PREFIX ab PREFIX a,ON BCAST PREFIX b PREFIX a NOLOOP,ON BCAST PREFIX ax,ON,OFF,ON OPTOUT,ON OPTIN,OFF'
  )
    .split(',')
    .map((options): Step => ['a', `CLIENT TRACKING ${options}\r\nCLIENT TRACKINGINFO\r\nCLIENT GETREDIR`, 3]),
  ['a', 'CLIENT TRACKING ON\r\nCLIENT CACHING YES\r\nMGET j k', 3],
  ['b', 'SET k 1\r\nSET k 2', 2],
  ['a', ''],
  ['a', 'SET j 1', 2],
  ['a', 'CLIENT TRACKING ON OPTIN\r\nCLIENT CACHING NO\r\nGET j\r\nCLIENT CACHING YES', 4],
  ['a', 'CLIENT TRACKINGINFO\r\nMULTI\r\nTTL k\r\nGET k\r\nEXEC\r\nGET j', 6],
  ['b', 'MSET j 3 k 3'],
  ['a', ''],
  ['a', 'CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTOUT\r\nCLIENT CACHING NO\r\nGET j\r\nGET k', 5],
  ['b', 'DEL j k'],
  ['a', ''],
  ['a', 'CLIENT TRACKING OFF\r\nCLIENT TRACKING ON BCAST PREFIX p: NOLOOP\r\nSET p:own 1', 3],
  ['b', 'SET other 1\r\nSET p:1 1 PX 50', 2],
  ['a', '', 2],
  ['b', 'FLUSHALL'],
  ['a', ''],
  ['a', 'PING'],
]

const WRITES = `SET s 1 EX 99; APPEND s 0; INCR s; INCRBYFLOAT s 1.5; SETRANGE s 0 2; GETEX s PERSIST; GETEX s EX 50; GETSET s 3;
  SETNX t 1; SETEX t 99 1; MSET u 1 v 2; GETDEL u; EXPIRE v 99; PERSIST v; EXPIRE v -1; RENAME t w; COPY w x; COPY w x DB 2; MOVE w 3; DEL x none;
  SETBIT bits 7 1; BITFIELD bits SET u8 0 9; BITOP NOT flipped bits; PFADD hll a; PFMERGE merged hll;
  HSET h a 1; HSETNX h b 2; HINCRBY h a 1; HINCRBYFLOAT h a 0.5; HDEL h a b;
  RPUSH l 3 1 2 2; LPUSH l 4; LINSERT l BEFORE 1 5; LSET l 0 6; LREM l 1 2; SORT l STORE sorted; LMOVE l m LEFT RIGHT; RPOP l; LTRIM l 5 6;
  SADD a 1 2; SMOVE a b 1; SUNIONSTORE c a b; SINTERSTORE c a b; SREM a 2; SPOP b;
  ZADD z 1 a 2 b 3 c 4 d; ZINCRBY z 1 a; ZRANGESTORE y z 0 1; ZUNIONSTORE y 1 z; ZREM z a; ZPOPMIN z; ZREMRANGEBYRANK z 0 0; ZREMRANGEBYSCORE z 0 9;
  XADD st 1-1 a 1; XADD st MAXLEN 1 2-1 a 1; XGROUP CREATE st g 0; XREADGROUP GROUP g c STREAMS st >; XGROUP SETID st g 0; XDEL st 2-1; XSETID st 9-9;
  XGROUP DELCONSUMER st g c; XGROUP DESTROY st g; EVAL "redis.call('set','e',1) redis.call('publish','__keyevent@1__:own','m')" 0`

describe('messaging compared with redis-server', { skip: redisServerMissing() ?? false }, () => {
  let reference: RunningServer
  let ours: RunningNodes
  before(async () => {
    reference = await startRedisServer()
    ours = await startNodes(1)
  })
  after(async () => {
    await reference?.stop()
    await ours?.stop()
  })
  const both = <Result>(run: (endpoint: Endpoint) => Promise<Result>) =>
    Promise.all([run(ours.endpoints[0] as Endpoint), run(reference.endpoint)])

  for (const protocol of ['2', '3'])
    for (const [name, steps] of Object.entries({ 'pub/sub': PUBSUB, blocking: BLOCKING }))
      test(`${name} in RESP${protocol}`, async () => {
        const [actual, expected] = await both((endpoint) =>
          play(endpoint, protocol, [['b', 'FLUSHALL'], ...steps]),
        )
        assert.deepEqual(actual, expected)
      })

  test('client tracking in RESP3', async () => {
    const [actual, expected] = await both((endpoint) => play(endpoint, '3', [['b', 'FLUSHALL'], ...TRACKING]))
    assert.deepEqual(actual, expected)
  })

  test('client tracking redirects invalidations to a RESP2 subscriber, and reports its disconnection', async () => {
    const [actual, expected] = await both(async (endpoint) => {
      const [client, subscriber] = [connect(endpoint), connect(endpoint)]
      const id = (await subscriber.exchange('CLIENT ID', 1)).slice(1, -2)
      await subscriber.exchange('SUBSCRIBE __redis__:invalidate', 1)
      await client.exchange(`HELLO 3\r\nCLIENT TRACKING ON REDIRECT ${id}\r\nGET r\r\nSET r 1`, 4)
      const message = await subscriber.exchange('', 1)
      await client.exchange(`GET r\r\nCLIENT KILL ID ${id}`, 2)
      await sleep(50)
      const broken = (await client.exchange('SET r 2', 2)) + (await client.exchange('CLIENT TRACKINGINFO', 1))
      for (const { socket } of [client, subscriber]) socket.destroy()
      return [message, broken.replaceAll(`:${id}\r`, ':ID\r')]
    })
    assert.deepEqual(actual, expected)
  })

  test('each write emits the keyspace notifications of Redis', async () => {
    const [actual, expected] = await both(async (endpoint) => {
      const [writer, subscriber] = [connect(endpoint), connect(endpoint)]
      await writer.exchange('FLUSHALL\r\nSELECT 1\r\nCONFIG SET notify-keyspace-events EAn', 3)
      await subscriber.exchange('PSUBSCRIBE __keyevent@*', 1)
      const lines: string[] = []
      for (const write of WRITES.split(/;\s+/)) {
        await writer.exchange(`${write}\r\nPUBLISH __keyevent@end -`, 2)
        for (;;) {
          const [channel, , key] = (await subscriber.exchange('', 1)).split('\r\n').slice(6)
          if (channel === '__keyevent@end') break
          lines.push(`${write}: ${channel} ${key}`)
        }
      }
      for (const { socket } of [writer, subscriber]) socket.destroy()
      return lines
    })
    assert(expected.length > WRITES.split(';').length, expected.join('\n'))
    assert.deepEqual(actual, expected)
  })
})
