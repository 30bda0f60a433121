/** The table and the plot of the spike benchmark. */
import { short, table } from '../reports/markdown.ts'

/** `load` and `goodput` are multiples of the capacity. The latencies are medians, of good requests during the load and of all after it. */
export type Point = {
  readonly load: number
  readonly goodput: number
  readonly duringMs: number
  readonly afterMs: number
}
export type Curve = {
  readonly title: string
  readonly colour: string
  readonly capacity: number
  readonly points: readonly Point[]
}

const [LEFT, TOP, WIDTH, HEIGHT] = [60, 40, 560, 240]

export function renderTable(curves: readonly Curve[]): string {
  return table(
    [
      'Store',
      'Capacity, requests/s',
      'Offered load',
      'Goodput ÷ capacity',
      'Median latency, ms',
      '2 s after the spike, ms',
    ],
    curves.flatMap(({ title, capacity, points }) =>
      points.map(({ load, goodput, duringMs, afterMs }, at) => [
        ...(at === 0 ? [title, short(capacity)] : ['', '']),
        `${load}×`,
        ...[goodput, duringMs, afterMs].map(short),
      ]),
    ),
  )
}

/** The axis of the load is logarithmic. */
export function renderPlot(curves: readonly Curve[], loads: readonly number[]): string {
  const [least, most] = [Math.min(0.5, ...loads), Math.max(10, ...loads)]
  const top = Math.max(1.1, ...curves.flatMap(({ points }) => points.map(({ goodput }) => goodput)))
  const x = (load: number): number =>
    Math.round(LEFT + (WIDTH * Math.log(load / least)) / Math.log(most / least))
  const y = (goodput: number): number => Math.round(TOP + HEIGHT * (1 - goodput / top))
  return [
    '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 640 330" width="640" height="330" font-family="sans-serif" font-size="12" text-anchor="middle">',
    '<title>Goodput against offered load</title><rect width="640" height="330" fill="#fff"/>',
    `<text x="${LEFT + WIDTH / 2}" y="${y(0) + 38}">Offered load ÷ capacity</text>`,
    `<text transform="translate(16 ${TOP + HEIGHT / 2}) rotate(-90)">Goodput ÷ capacity</text>`,
    ...loads.map(
      (load) =>
        `<path d="M${x(load)} ${TOP}v${HEIGHT}" stroke="#ddd"/><text x="${x(load)}" y="${y(0) + 18}">${load}×</text>`,
    ),
    ...[0, 0.25, 0.5, 0.75, 1].map(
      (tick) =>
        `<path d="M${LEFT} ${y(tick)}h${WIDTH}" stroke="#ddd"/><text x="${LEFT - 20}" y="${y(tick) + 4}">${tick}</text>`,
    ),
    ...curves.flatMap(({ title, colour, points }, at) => [
      `<text x="${LEFT + 90 + at * 190}" y="22" fill="${colour}" font-weight="bold">${title}</text>`,
      `<polyline points="${points.map(({ load, goodput }) => `${x(load)},${y(goodput)}`).join(' ')}" fill="none" stroke="${colour}" stroke-width="2"/>`,
      ...points.map(
        ({ load, goodput }) => `<circle cx="${x(load)}" cy="${y(goodput)}" r="3" fill="${colour}"/>`,
      ),
    ]),
    '</svg>\n',
  ].join('\n')
}
