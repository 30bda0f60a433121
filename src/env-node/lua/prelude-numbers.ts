/**
 * The part of the prelude that gives numbers the behavior of a 64-bit Redis server. In WebAssembly a C `long` has
 * 32 bits, which truncates `string.format('%d')`, `tonumber` with a base, and the wide integers of `struct`.
 * Calls whose values fit in 32 bits go to the C functions unchanged.
 */

const FORMAT = String.raw`
local function digitsOf(value, conversion)
  if conversion == 'd' or conversion == 'i' then return format('%.0f', math.abs(value)) end
  return control('unsigned', format('%.0f', value), conversion)
end

local function formatInteger(flags, width, precision, conversion, value)
  value = value < 0 and math.ceil(value) or floor(value)
  if not (value >= -2^63 and value < (match(conversion, '[di]') and 2^63 or 2^64)) then value = -2^63 end
  local digits, prefix = digitsOf(value, conversion), ''
  if match(conversion, '[di]') then prefix = value < 0 and '-' or match(flags, '%+') or match(flags, ' ') or ''
  elseif match(flags, '#') and conversion ~= 'u' then prefix = conversion == 'o' and '0' or '0' .. conversion end
  digits = string.rep('0', (tonumber(match(precision, '%d+')) or 0) - #digits) .. digits
  local padding = (tonumber(width) or 0) - #prefix - #digits
  if match(flags, '%-') then return prefix .. digits .. string.rep(' ', padding) end
  if match(flags, '0') and precision == '' then return prefix .. string.rep('0', padding) .. digits end
  return string.rep(' ', padding) .. prefix .. digits
end

local function isWide(value)
  value = tonumber(value)
  return value ~= nil and not (value >= 0 and value < 2^31)
end

function string.format(pattern, ...)
  local count, args, hasWide = select('#', ...), {...}, false
  for at = 1, count do hasWide = hasWide or isWide(args[at]) end
  if not hasWide or type(pattern) ~= 'string' then return format(pattern, ...) end
  local at = 0
  pattern = string.gsub(pattern, '%%([-+ #0]*)(%d?%d?)(%.?%d?%d?)(.)', function(flags, width, precision, conversion)
    if conversion == '%' then return nil end
    at = at + 1
    if not match(conversion, '[diouxX]') or not isWide(args[at] or false) then return nil end
    args[at] = formatInteger(flags, width, precision, conversion, tonumber(args[at]))
    return '%s'
  end)
  return format(pattern, unpack(args, 1, count))
end

function _G.tonumber(...)
  local text, base = ...
  if base == nil or base == 10 then return tonumber(...) end
  if tonumber(...) == nil then return nil end
  local sign, digits = match(text, '([-+]?)(%w+)')
  return tonumber(control('parse', sign, base == 16 and match(digits, '^0[xX](.+)') or digits, base))
end
`

const STRUCT = String.raw`
local pack, unpackOne, sizeOf = struct.pack, struct.unpack, struct.size
local function hasWideField(layout)
  return type(layout) == 'string' and (match(layout, '[lLT]') or match(layout, '[iI][5-9]') or match(layout, '[iI]%d%d'))
end

-- Calls visit(option, size, order, padding, token) for each field. offset() gives the bytes so far.
local function eachField(layout, offset, visit)
  local order, alignment = '<', 1
  for option, digits in string.gmatch(layout, '([^ ])(%d*)') do
    if option == '<' or option == '>' then order = option
    elseif option == '!' then alignment = tonumber(digits) or 8
    elseif option ~= '=' then
      local size = match(option, '[lLT]') and 8 or match(option, '[iIc]') and tonumber(digits)
        or option == 's' and 0 or sizeOf(option)
      local unit = (size == 0 or option == 'c') and 1 or math.min(size, alignment)
      visit(option, size, order, -offset() % unit, order .. option .. digits)
    end
  end
end

function struct.pack(layout, ...)
  if not hasWideField(layout) then return pack(layout, ...) end
  local args, at, result = {...}, 0, ''
  eachField(layout, function() return #result end, function(option, size, order, padding, token)
    if option ~= 'x' then at = at + 1 end
    local bytes
    if size > 4 and match(option, '[iIlLT]') then
      local value = tonumber(args[at]) or error("bad argument #" .. at + 1 .. " to 'pack' (number expected)")
      value = value < 0 and math.ceil(value) or floor(value)
      bytes = pack('<I4I4', value % 2^32, floor(value / 2^32) % 2^32) .. string.rep('\0', size - 8)
      bytes = string.sub(bytes, 1, size)
      if order == '>' then bytes = string.reverse(bytes) end
    else bytes = pack(token, args[at]) end
    result = result .. string.rep('\0', padding) .. bytes
  end)
  return result
end

function struct.unpack(layout, data, start)
  if not hasWideField(layout) then return unpackOne(layout, data, start) end
  local values, at = {}, start or 1
  eachField(layout, function() return at - 1 end, function(option, size, order, padding, token)
    at = at + padding
    if option == 'x' then at = unpackOne(token, data, at)
    elseif size > 4 and match(option, '[iIlLT]') then
      local bytes
      bytes, at = unpackOne('c' .. size, data, at)
      if order == '>' then bytes = string.reverse(bytes) end
      local low, high = unpackOne('<I4' .. (match(option, '[il]') and 'i' or 'I') .. math.min(size - 4, 4), bytes)
      values[#values + 1] = high * 2^32 + low
    else
      if option == 'c' and size == 0 then token = 'c' .. table.remove(values) end
      local value = ''
      if token ~= 'c0' then value, at = unpackOne(token, data, at) end
      values[#values + 1] = value
    end
  end)
  values[#values + 1] = at
  return unpack(values)
end

function struct.size(layout)
  if not hasWideField(layout) then return sizeOf(layout) end
  local total = 0
  eachField(layout, function() return total end, function(_, size, _, padding, token)
    total = total + padding + (size > 0 and size or sizeOf(token))
  end)
  return total
end
`

/** `lrand48`, as in Redis, in two halves of 24 bits so that every product is exact. */
const RANDOM = String.raw`
local high, low = 0, 0
local function seedRandom(seed)
  seed = seed % 2^32
  high, low = floor(seed / 256), seed % 256 * 65536 + 0x330e
end

function math.randomseed(seed)
  seed = tonumber(seed) or error("bad argument #1 to 'randomseed' (number expected)")
  seedRandom(seed < 0 and math.ceil(seed) or floor(seed))
end

function math.random(...)
  local product = low * 0xece66d + 0xb
  high, low = (high * 0xece66d + low * 0x5de + floor(product / 2^24)) % 2^24, product % 2^24
  local fraction = (high * 128 + floor(low / 2^17)) % 0x7fffffff / 0x7fffffff
  local count, first, last = select('#', ...), ...
  if count == 0 then return fraction end
  if count > 2 then error('wrong number of arguments') end
  if count == 1 then first, last = 1, first end
  first, last = floor(first), floor(last)
  if first > last then error('bad argument #' .. count .. " to 'random' (interval is empty)") end
  return floor(fraction * (last - first + 1)) + first
end
`

export const NUMBER_LIBRARIES: string = FORMAT + STRUCT + RANDOM
