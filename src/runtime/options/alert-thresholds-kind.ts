/** The value of `alert-thresholds`: `DiskLow=20%,NoLeader=30s,HighErrorRate=100,BackupFailed=off`. */
import { showDuration } from '../../base/display/show-quantity.ts'
import type { AlertRule } from '../../server/monitoring/alerts/alert-rule.ts'
import { ALERT_RULES } from '../../server/monitoring/alerts/alert-rules.ts'
import type { AlertThresholds } from '../../server/monitoring/alerts/alert-thresholds.ts'
import { parseDuration } from './quantities.ts'
import type { ValueKind } from './value-kinds.ts'

export const alertThresholdsKind: ValueKind<AlertThresholds> = {
  placeholder: 'ALERT=VALUE,…',
  allowed:
    'comma-separated ALERT=VALUE pairs, each alert once, with `off` or a value in the unit of its default ' +
    '(docs/reference/monitoring.md), as in DiskLow=20%,NoLeader=30s,HighErrorRate=100',
  yamlTypes: ['text', 'list'],
  parse(text) {
    const thresholds = new Map<string, number | null>()
    for (const pair of text.split(',')) {
      const [, name = '', value = ''] = /^\s*(\w+)\s*=\s*(\S.*?)\s*$/.exec(pair) ?? []
      const rule = findRule(name)
      if (rule === undefined || thresholds.has(rule.name)) return null
      const isOff = value.toLowerCase() === 'off'
      const limit = isOff ? null : parseLimit(rule, value)
      if (limit === null && !isOff) return null
      thresholds.set(rule.name, limit)
    }
    return thresholds
  },
  show: (thresholds) =>
    ALERT_RULES.flatMap((rule) => {
      const limit = thresholds.get(rule.name)
      return limit === undefined
        ? []
        : [`${rule.name}=${limit === null ? 'off' : showThreshold(rule, limit)}`]
    }).join(','),
}

export function showThreshold({ unit }: AlertRule, limit: number): string {
  if (unit === 'count') return String(limit)
  return unit === 'percent' ? `${Math.round(limit * 1_000) / 10}%` : showDuration(limit)
}

/** Ignores case, and the prefix is optional. */
function findRule(text: string): AlertRule | undefined {
  const wanted = `holdfast${text.toLowerCase().replace(/^holdfast/, '')}`
  return ALERT_RULES.find(({ name }) => name.toLowerCase() === wanted)
}

function parseLimit({ unit }: AlertRule, text: string): number | null {
  if (unit === undefined) return null
  if (unit === 'count') return /^\d{1,15}$/.test(text) ? Number(text) : null
  if (unit !== 'percent') return parseDuration(text)
  const percent = /^(\d{1,2}(?:\.\d)?)\s*%$/.exec(text)?.[1]
  return percent === undefined ? null : Number(percent) / 100
}
