/**
 * The Lua code that turns the build's interpreter into Redis 7.2's: the `redis` table, error messages, reply
 * conversion, and a cache of compiled scripts and function libraries.
 *
 * It runs once per instance with the globals unlocked. Afterwards the host enters through `_G(operation, …)`,
 * which scripts cannot use because it refuses to nest.
 */
import { REDIS_VERSION } from '../../base/version.ts'
import { ACL_CHECK_CALL } from '../../env/lua.ts'
import { Tag } from './lua-values.ts'
import { NUMBER_LIBRARIES } from './prelude-numbers.ts'

const VERSION_NUMBER = REDIS_VERSION.split('.').reduce((number, part) => 256 * number + Number(part), 0)
/**
 * The maximum nesting depth of a script's reply. The reply is stored in the log entry, whose codec allows 32 levels
 * including those that a transaction adds.
 */
const REPLY_DEPTH_MAX = 24

const SETUP = String.raw`
local control, command, sha1hex = redis.call, redis.pcall, redis.sha1hex
local pcall, xpcall, error, type, select, unpack = pcall, xpcall, error, type, select, unpack
local next, rawget, tostring, tonumber, loadstring = next, rawget, tostring, tonumber, loadstring
local format, match, floor, concat = string.format, string.match, math.floor, table.concat
local locked = {_G, getmetatable(_G), string, math, struct, cjson, redis}
local function setReadonly(flag)
  for _, target in ipairs(locked) do control('readonly', match(tostring(target), '0x%x+'), flag) end
end
setReadonly(0)

local protocol, isRunning, isInterrupted, registering = 2, false, false, nil
local INTERRUPTED = {}
`

const CALLS = String.raw`
local function numberText(value)
  if value % 1 == 0 then
    if value < 2^31 and value > -2^31 then return format('%d', value) end
    if value > 0 and value < 2^53 then
      local low = math.fmod(value, 1e9)
      return format('%d%09d', (value - low) / 1e9, low)
    end
  end
  return control('number', format('%.17g', value))
end

local SPECIAL = {inf = 1 / 0, ['-inf'] = -1 / 0}
local function fromTagged(value)
  if value == false then return nil end
  if type(value) ~= 'table' or value[1] == nil then return value end
  local tag, result = value[1], {}
  if tag == ${Tag.array} then
    for at = 2, #value do result[at - 1] = fromTagged(value[at]) end
    return result
  elseif tag == ${Tag.map} then
    for at = 2, #value, 2 do result[fromTagged(value[at])] = fromTagged(value[at + 1]) end
    return {map = result}
  elseif tag == ${Tag.set} then
    for at = 2, #value do result[fromTagged(value[at])] = true end
    return {set = result}
  elseif tag == ${Tag.double} then return {double = SPECIAL[value[2]] or tonumber(value[2])}
  elseif tag == ${Tag.boolean} then return value[2] == 1 end
  return {verbatim_string = {format = value[2], string = value[3]}}
end

-- unpack returns fewer than 8,000 values, and a call can have a few more arguments than that.
local function spread(args, from, to)
  if to - from < 7990 then return unpack(args, from, to) end
  return args[from], spread(args, from + 1, to)
end

local function makeCall(raises)
  return function(...)
    if registering then
      error("Script attempted to access nonexistent global variable '" .. (raises and 'call' or 'pcall') .. "'", 2)
    end
    local count, args, reply = select('#', ...), {...}, nil
    for at = 1, count do
      local kind = type(args[at])
      if kind == 'number' then args[at] = numberText(args[at])
      elseif kind ~= 'string' then
        reply = {err = 'ERR Lua redis lib command arguments must be strings or integers'}
      end
    end
    reply = reply or command(spread(args, 1, count))
    if type(reply) == 'table' and reply.err then
      if reply.err == '' then
        isInterrupted = true
        error(INTERRUPTED)
      end
      if raises then error(reply) end
    end
    if protocol == 3 then return fromTagged(reply) end
    return reply
  end
end
redis.call, redis.pcall = makeCall(true), makeCall(false)

local function caught(ok, ...)
  if ok then return ok, ... end
  if isInterrupted then error(INTERRUPTED) end
  local reason = ...
  if type(reason) == 'table' and type(rawget(reason, 'err')) == 'string' then return false, reason.err end
  return ok, ...
end
function _G.pcall(...) return caught(pcall(...)) end
`

/** Which interpreter runs a script is arbitrary, so no setting may outlive the script that changed it. */
const SETTINGS = String.raw`
local resets = {}
for _, name in ipairs({'encode_sparse_array', 'encode_max_depth', 'decode_max_depth', 'encode_number_precision',
  'encode_keep_buffer', 'encode_invalid_numbers', 'decode_invalid_numbers', 'decode_array_with_array_mt'}) do
  local set = cjson[name]
  local defaults = {set()}
  local function reset() set(unpack(defaults)) end
  cjson[name] = function(...)
    resets[reset] = true
    return set(...)
  end
end

local collect = collectgarbage
local function resetCollector()
  collect('restart')
  collect('setpause', 200)
  collect('setstepmul', 200)
end
function _G.collectgarbage(...)
  resets[resetCollector] = true
  return collect(...)
end

local function resetSettings()
  for reset in next, resets do
    reset()
    resets[reset] = nil
  end
end
`

const API = String.raw`
local function raise(message) error({err = 'ERR ' .. message}) end

function redis.setresp(...)
  if select('#', ...) ~= 1 then raise('redis.setresp() requires one argument.') end
  local version = tonumber((...))
  if version ~= 2 and version ~= 3 then raise('RESP version must be 2 or 3.') end
  protocol = version
  control('protocol', version)
end

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then raise('wrong number of arguments') end
  local text = ...
  return sha1hex((type(text) == 'string' or type(text) == 'number') and text or '')
end

function redis.error_reply(...)
  local text = ...
  if select('#', ...) ~= 1 or type(text) ~= 'string' then return {err = 'ERR wrong number or type of arguments'} end
  text = match(text, '^%-?(.*)')
  return {err = match(text, ' ') and text or 'ERR ' .. text}
end

function redis.status_reply(...)
  if select('#', ...) ~= 1 or type((...)) ~= 'string' then return {err = 'ERR wrong number or type of arguments'} end
  return {ok = (...)}
end

function redis.log(level, ...)
  if select('#', ...) == 0 then raise('redis.log() requires two arguments or more.') end
  if not tonumber(level) then raise('First argument must be a number (log level).') end
  if tonumber(level) < 0 or tonumber(level) > 3 then raise('Invalid debug level.') end
  local words = {}
  for at = 1, select('#', ...) do
    local word = select(at, ...)
    if type(word) == 'string' or type(word) == 'number' then words[#words + 1] = word end
  end
  control('log', level, concat(words, ' '))
end

redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = '${REDIS_VERSION}', ${VERSION_NUMBER}
function redis.replicate_commands() return true end
function redis.set_repl(...)
  if select('#', ...) ~= 1 then raise('redis.set_repl() requires one argument.') end
  if (...) ~= 3 then raise('redis.set_repl() accepts only REPL_ALL: every write is replicated') end
end
local call = redis.call
function redis.acl_check_cmd(...) return call('${ACL_CHECK_CALL}', ...) == 1 end
function redis.breakpoint() return false end
function redis.debug() end

getmetatable(_G).__index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end

local FLAGS = {['no-writes'] = true, ['allow-oom'] = true, ['allow-stale'] = true, ['no-cluster'] = true,
  ['allow-cross-slot-keys'] = true}
local FIELDS = {function_name = 'string', callback = 'function', description = 'string', flags = 'table'}
-- A number is accepted wherever a string is.
local function asText(value) return type(value) == 'number' and tostring(value) or value end
function redis.register_function(...)
  if not registering then raise('redis.register_function can only be called on FUNCTION LOAD command') end
  local count, entry, callback = select('#', ...), ...
  if count < 1 or count > 2 then raise('wrong number of arguments to redis.register_function') end
  if count == 2 then
    if type(asText(entry)) ~= 'string' then raise('first argument to redis.register_function must be a string') end
    if type(callback) ~= 'function' then raise('second argument to redis.register_function must be a function') end
    entry = {function_name = entry, callback = callback}
  elseif type(entry) ~= 'table' then
    raise('calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).')
  end
  local given = {}
  for field, value in next, entry do
    if type(asText(field)) ~= 'string' then raise('named argument key given to redis.register_function is not a string') end
    field, value = string.lower(field), asText(value)
    if not FIELDS[field] then raise('unknown argument given to redis.register_function') end
    if type(value) ~= FIELDS[field] then
      if field == 'flags' then raise('flags argument to redis.register_function must be a table representing function flags') end
      raise(field .. ' argument given to redis.register_function must be a ' .. FIELDS[field])
    end
    given[field] = value
  end
  local checked = {}
  for at, flag in ipairs(given.flags or {}) do
    checked[at] = type(flag) == 'string' and FLAGS[string.lower(flag)] and string.lower(flag) or raise('unknown flag given')
  end
  local name, description = given.function_name, given.description
  if not name then raise('redis.register_function must get a function name argument') end
  if not given.callback then raise('redis.register_function must get a callback argument') end
  if not match(name, '^[%w_]+$') then
    raise('Library names can only contain letters, numbers, or underscores(_) and must be at least one character long')
  end
  if registering.callbacks[name] then raise('Function already exists in the library') end
  registering.callbacks[name] = given.callback
  registering.list[#registering.list + 1] = {name, description or false, checked}
end
`

const DISPATCH = String.raw`
local function toTagged(value, depth)
  local kind = type(value)
  if kind == 'string' then return value end
  if kind == 'number' then return (value < 2^63 and value >= -2^63) and value or -2^63 end
  if kind == 'boolean' then
    if protocol == 3 then return {${Tag.boolean}, value and 1 or 0} end
    return value
  end
  if kind ~= 'table' then return false end
  if depth >= ${REPLY_DEPTH_MAX} then control('abort', 'the reply is nested deeper than ${REPLY_DEPTH_MAX} levels') end
  if type(rawget(value, 'err')) == 'string' then return {${Tag.error}, value.err} end
  if type(rawget(value, 'ok')) == 'string' then return {${Tag.status}, value.ok} end
  if type(rawget(value, 'double')) == 'number' then return {${Tag.double}, format('%.17g', value.double)} end
  if type(rawget(value, 'big_number')) == 'string' then return value.big_number end
  local verbatim = rawget(value, 'verbatim_string')
  if type(verbatim) == 'table' and type(rawget(verbatim, 'format')) == 'string'
    and type(rawget(verbatim, 'string')) == 'string' then
    return {${Tag.verbatim}, verbatim.format, verbatim.string}
  end
  local map, set = rawget(value, 'map'), rawget(value, 'set')
  local result = {type(map) == 'table' and ${Tag.map} or type(set) == 'table' and ${Tag.set} or ${Tag.array}}
  if result[1] == ${Tag.array} then
    for at, item in ipairs(value) do result[at + 1] = toTagged(item, depth + 1) end
    return result
  end
  for key, item in next, result[1] == ${Tag.map} and map or set do
    result[#result + 1] = toTagged(key, depth + 1)
    if result[1] == ${Tag.map} then result[#result + 1] = toTagged(item, depth + 1) end
  end
  return result
end

-- The code that is running: its chunk name and source.
local chunk, source, sources = nil, nil, {}

-- A tail call into the prelude erases the caller's frame. Its line is known if only one line could have made it.
local function placeOfTailCall()
  local number, found = 0, nil
  for line in string.gmatch(source .. '\n', '(.-)\n') do
    number = number + 1
    if match(line, 'return%s+[%w_.:]+%s*%(') then
      if found then return nil end
      found = chunk .. ':' .. number
    end
  end
  return found
end

-- The build has no debug library, but error() reveals the position of any stack level.
local function describe(reason)
  if isInterrupted then return {text = ''} end
  local text, place = type(reason) == 'table' and rawget(reason, 'err'), nil
  if type(text) ~= 'string' then text = type(reason) == 'table' and 'ERR unknown error' or 'ERR ' .. tostring(reason) end
  for level = 3, 10 do
    place = match(select(2, pcall(error, '', level)), '^user_%a+:%d+')
    if place then break end
  end
  place = place or placeOfTailCall()
  return {text = (string.gsub(text, '^ERR prelude:%d+', 'ERR ' .. (place or chunk))), place = place}
end

local function run(name, body)
  local ok, result = xpcall(function() return toTagged(body(), 0) end, describe)
  if ok then return result end
  -- The handler itself can fail, for example on a full stack.
  if type(result) ~= 'table' then return {${Tag.error}, 'ERR ' .. tostring(result)} end
  return {${Tag.error}, result.text .. ' script: ' .. name .. (result.place and ', on @' .. result.place or '') .. '.'}
end

local scripts, libraries, operations = {}, {}, {}

function operations.compile(sha)
  local script, problem = loadstring(ARGV[1], '@user_script')
  if not script then return {${Tag.error}, 'ERR Error compiling script (new function): ' .. problem} end
  scripts[sha] = function() return (script()) end
  return false
end

function operations.register(sha)
  local body, problem = loadstring(ARGV[1], '@user_function')
  if not body then return {${Tag.error}, 'ERR Error compiling function: ' .. problem} end
  local library = {callbacks = {}, list = {}}
  registering = library
  local ok, failure = xpcall(body, describe)
  registering = nil
  if not ok then return {${Tag.error}, 'ERR Error registering functions: ' .. (failure.text or failure)} end
  libraries[sha] = library.callbacks
  return toTagged(library.list, 0)
end

function operations.eval(sha) return run(sha, scripts[sha]) end

function operations.fcall(sha, name)
  local callback = libraries[sha][name]
  if not callback then return {${Tag.error}, 'ERR Function not found'} end
  return run(name, function() return (callback(KEYS, ARGV)) end)
end

getmetatable(_G).__call = function(_, operation, sha, name, seed)
  if isRunning then error('attempt to call a table value', 2) end
  isRunning, isInterrupted, protocol = true, false, 2
  if operation == 'compile' or operation == 'register' then sources[sha] = ARGV[1] end
  chunk, source = (operation == 'compile' or operation == 'eval') and 'user_script' or 'user_function', sources[sha]
  seedRandom(seed)
  resetSettings()
  local result = operations[operation](sha, name)
  isRunning = false
  return result
end
setReadonly(1)
`

export const PRELUDE: string = SETUP + NUMBER_LIBRARIES + CALLS + SETTINGS + API + DISPATCH
