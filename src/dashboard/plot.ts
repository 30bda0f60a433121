/** A time series plot. Its legend shows the values under the cursor, which the arrow keys also move, or else the latest. */
import { type ComponentChildren, h } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import UPlot from 'uplot'
import type { Point } from './chart-points.ts'
import { type Formatter, formatClock } from './format.ts'
import type { Theme } from './use-theme.ts'
import { card } from './widgets.ts'

const HEIGHT = 168
const SPAN_SECONDS_MIN = 30

export type PlotSpec = {
  readonly title: string
  readonly note: string
  readonly format: Formatter
  /** The axis shows at least this much, so that an idle cluster has a flat line. */
  readonly topMin: number
  readonly series: readonly { readonly label: string; readonly read: (point: Point) => number | null }[]
}

type PlotProps = { readonly spec: PlotSpec; readonly history: readonly Point[]; readonly theme: Theme }

export function Plot({ spec, history, theme }: PlotProps): ComponentChildren {
  const container = useRef<HTMLDivElement>(null)
  const [plot, setPlot] = useState<UPlot | null>(null)
  const [cursor, setCursor] = useState<number | null>(null)
  useEffect(() => {
    const element = container.current as HTMLDivElement
    const created = new UPlot(
      plotOptions(spec, element, setCursor),
      [[], ...spec.series.map(() => [])],
      element,
    )
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }))
    observer.observe(element)
    setPlot(created)
    return () => {
      observer.disconnect()
      created.destroy()
    }
  }, [spec, theme])
  useEffect(() => {
    plot?.setData([
      history.map(({ timeMs }) => timeMs / 1_000),
      ...spec.series.map(({ read }) => history.map(read)),
    ])
  }, [plot, spec, history])
  const onKeyDown = (event: KeyboardEvent): void => {
    const last = history.length - 1
    const targets: Record<string, number> = {
      ArrowLeft: (cursor ?? last) - 1,
      ArrowRight: (cursor ?? last) + 1,
      Home: 0,
      End: last,
    }
    const point = history[targets[event.key] ?? -1]
    if (event.key in targets) event.preventDefault()
    if (point !== undefined) plot?.setCursor({ left: plot.valToPos(point.timeMs / 1_000, 'x'), top: 0 })
  }
  const onBlur = (): void => plot?.setCursor({ left: -10, top: -10 })
  const shown = history.at(cursor ?? -1)
  const entries = spec.series.map(({ label, read }, at) =>
    h(
      'div',
      { class: `series-${at}` },
      h('dt', null, label),
      h('dd', null, spec.format(shown && read(shown))),
    ),
  )
  const label = `${spec.title} plot; the arrow keys select a time`
  return card(
    spec.title,
    cursor === null ? spec.note : `at ${formatClock(shown?.timeMs)}`,
    h('div', {
      class: 'plot',
      ref: container,
      tabIndex: 0,
      role: 'group',
      'aria-label': label,
      onKeyDown,
      onBlur,
    }),
    h('dl', { class: 'legend' }, entries),
  )
}

/** A canvas cannot use CSS variables, so the colours are read once per theme. */
function plotOptions(
  spec: PlotSpec,
  element: HTMLElement,
  onCursor: (index: number | null) => void,
): UPlot.Options {
  const style = getComputedStyle(element)
  const colour = (name: string): string => style.getPropertyValue(`--${name}`)
  const axis = { stroke: colour('muted'), font: `11px ${style.fontFamily}`, ticks: { show: false }, gap: 4 }
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [10, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)] },
    scales: {
      x: { range: (plot) => timeRange(plot.data[0]) },
      y: { range: (_plot, _min, max) => [0, Math.max(spec.topMin, (max ?? 0) * 1.1)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 90,
        grid: { show: false },
        values: (_plot, ticks) => ticks.map((tick) => formatClock(tick * 1_000)),
      },
      {
        ...axis,
        size: 58,
        grid: { stroke: colour('border'), width: 1 },
        values: (_plot, ticks) => ticks.map(spec.format),
      },
    ],
    series: [
      {},
      ...spec.series.map(({ label }, at) => {
        const stroke = colour(`series-${at}`)
        const points = { show: false, filter: isolatedPoints, size: 6, fill: stroke }
        return { label, stroke, fill: `${stroke}12`, width: 1.75, points }
      }),
    ],
  }
}

/** No line passes through a value between two gaps, such as the latency of a rare request, so it is drawn as a point. */
function isolatedPoints(plot: UPlot, series: number): number[] {
  const values = Array.from<number | null | undefined>(plot.data[series] ?? [])
  const isGap = (at: number): boolean => typeof values[at] !== 'number'
  return [...values.keys()].filter((at) => !isGap(at) && isGap(at - 1) && isGap(at + 1))
}

function timeRange(seconds: ArrayLike<number>): [number, number] {
  const last = seconds[seconds.length - 1] ?? Date.now() / 1_000
  return [Math.min(seconds[0] ?? last, last - SPAN_SECONDS_MIN), last]
}
