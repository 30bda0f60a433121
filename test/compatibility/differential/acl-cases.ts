/** ACL commands for a real redis-server and a node: fixed command sequences, and seeded random rules and calls. */
import type { Random } from '../../../src/env/random.ts'

type Call = readonly string[]

/** One command per line; `·` stands for a space inside an argument. */
function callsOf(lines: string): readonly Call[] {
  return lines
    .trim()
    .split('\n')
    .map((line) => line.split(' ').map((word) => (word === "''" ? '' : word.replaceAll('·', ' '))))
}

const SHA256_OF_B = '3e23e8160039594a33894f6564e1b1348bbd7a0088d42c4acb73eeaed59c009d'

export const CONVERSATION = callsOf(`
acl whoami
acl getuser default
acl getuser nobody
acl setuser u
acl getuser u
auth u x
acl setuser u on nopass +@all -get +get -@string +config|get -config +select|1 +client -client|kill -debug -monitor
acl setuser u ~a ~a %R~b %W~b %rw~c %W~d &x &x &y
acl getuser u
acl setuser u reset +get +@hash -hget +hget +@hash +@READ +GET (~x +set) (%R~y·&*·+@all) () skip-sanitize-payload ''
acl getuser u
acl setuser u allkeys ~x
acl setuser u allchannels &x
acl setuser u on +nosuch
acl setuser u +@nosuch
acl setuser u +get|x|y
acl setuser u +config|get|x
acl setuser u +config|nosuch
acl setuser u -select|1
acl setuser u +select|
acl setuser u %~x
acl setuser u %X~a
acl setuser u ~a·b
acl setuser u &a·b
acl setuser u (+get ~x
acl setuser u (on)
acl setuser u ((+get))
acl setuser u nosuch
acl setuser a·b
acl getuser u
acl setuser u reset %RW~* ~k
acl getuser u
acl deluser u default
acl deluser u u nobody
acl dryrun u get a
acl dryrun default nosuch
acl dryrun default get
acl dryrun default config nosuch
acl genpass 0
acl genpass 4097
acl genpass x
acl genpass 5 5
acl cat
acl cat nosuch
acl cat a b
acl log x
acl log 1 2
acl log reset
acl log
acl nosuch
client kill user nobody
acl setuser u on >a #${SHA256_OF_B} >c %R~r %W~w ~rw &c* +@all -lpush -acl|cat
acl setuser u <c
auth u c
auth u b
acl whoami
auth u a
auth nobody a
hello 2 auth u c
acl whoami
acl cat
get w
get r
set r 1
set w 1
set w 1 get
strlen w
mget r rw w
copy r w
lpush w 1
blpop r 0.01
xread block 1 streams w 0
watch other
publish c1 x
publish d x
subscribe c1 d
psubscribe c1*
sort r by x*
sort r by nosort
sort r get #
sort r store r
eval return·1 1 r
eval_ro return·1 1 r
eval return·redis.call('get','r') 0
eval return·redis.call('get','w') 0
eval return·redis.pcall('lpush','w',1) 0
eval return·redis.call('publish','d',1) 0
eval return·redis.pcall('sort','r','get','#') 0
eval return·{redis.acl_check_cmd('get','r'),redis.acl_check_cmd('get','w'),redis.acl_check_cmd('lpush','w',1)} 0
eval return·redis.acl_check_cmd('nosuch') 0
eval return·redis.acl_check_cmd() 0
multi
set w 1
set r 1
exec
multi
set w 2
auth default x
acl whoami
exec
multi
acl setuser u -exec !${SHA256_OF_B}
acl dryrun u exec
exec
auth u b
auth u a
multi
exec
reset
acl whoami
acl deluser u
`)

const RULES = (
  '~* ~a* ~b %R~a* %R~b* %W~a1 %W~b* %RW~c ~[ab]? %R~* %W~1 ~1 resetkeys &* &a* &b1 &1 resetchannels +@all -@all ' +
  '+@read -@read +@write -@write +@string -@hash +@sortedset +@keyspace -@dangerous +@pubsub -@slow +@fast ' +
  '+@scripting +@stream -@blocking +@list +@set +@bitmap +get -get +set -set +xinfo -xinfo|stream +object|encoding ' +
  '+client -client|id +select|1 +mget|a1 (+@all·%R~b*) (+@write·~a*) (+@pubsub·&b*) (+@all·%W~*·&1) clearselectors'
).split(' ')
const WORDS = ['1', '1', 'a1', 'a2', 'b', 'b1', 'c', 'a*']
/** Command forms whose key positions or required access depend on keywords. `?` stands for a random word. */
const FORMS = callsOf(`
set ? ? get
set ? get
set ? ? nx GET
bitfield ? get u8 0
bitfield ? overflow sat get u8 0
bitfield ? get u8 0 set u8 0 1
bitfield ? get u8
sort ? store ?
sort ? limit 0 1 alpha store ?
xread count 1 streams ? ? 0 0
xreadgroup group ? ? streams ? >
zunionstore ? 2 ? ?
zinterstore ? 1 ?
zdiffstore ? 2 ? ?
zinter 2 ? ?
blmpop 0 2 ? ? left
eval ? 2 ? ? ?
fcall_ro ? 1 ? ?
bitop and ? ? ?
pfmerge ? ? ?
mset ? ? ? ?
subscribe ? ?
`)
/**
 * Commands that are tested only through `FORMS`. Without valid source keys, Redis does not check access to their destination
 * key properly, whereas Holdfast does.
 */
const ONLY_AS_FORMS = ['pfmerge', 'zdiffstore', 'zinterstore', 'zunionstore']

function pick<Item>(random: Random, items: readonly Item[]): Item {
  return items[random.u32() % items.length] as Item
}

export function randomRules(random: Random): Call {
  const rules = Array.from({ length: 1 + (random.u32() % 8) }, () => pick(random, RULES).replaceAll('·', ' '))
  return random.next() < 0.3 ? ['reset', '+@all', ...rules] : rules
}

/** One call of each command, and of each form. */
export function randomCalls(random: Random, commands: readonly { name: string; arity: number }[]): Call[] {
  const plain = commands
    .filter(({ name }) => !ONLY_AS_FORMS.includes(name))
    .map(({ name, arity }) => {
      const words = name.split('|')
      return [...words, ...Array<string>(Math.abs(arity) - words.length).fill('?')]
    })
  return [...plain, ...FORMS].map((words) => words.map((word) => (word === '?' ? pick(random, WORDS) : word)))
}
