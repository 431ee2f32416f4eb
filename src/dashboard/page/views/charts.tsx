import type { VNode } from 'preact'
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import UPlot from 'uplot'
import { bytesText, clockTime } from '../format.js'
import { useStore } from '../state/store.js'
import { themeStore } from '../state/theme.js'
import type { UsageJson } from './usage.js'

const HEIGHT_PX = 130
/** They have enough contrast in both themes. styles/charts.css has the same for the legend. */
const COLORS = ['#3b7ff0', '#14a39a']
const GRID_COLOR = '#8892a326'
/** Samples that are further apart than this many intervals are not joined by a line. */
const GAP_INTERVALS = 3
const BYTE_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power)

type Sample = UsageJson['Samples'][number]

interface Metric {
  readonly title: string
  readonly series: readonly (readonly [name: string, field: Exclude<keyof Sample, 'Time'>])[]
  readonly format: (value: number) => string
  readonly unit?: string
  /** The axis reaches at least this value, so that an idle service has a flat line. */
  readonly topMin: number
  readonly steps?: number[]
}

const METRICS: readonly Metric[] = [
  { title: 'CPU', series: [['', 'CPUs']], format: (v) => String(Number(v.toFixed(3))), unit: 'cores', topMin: 0.01 },
  { title: 'Memory', series: [['', 'MemoryBytes']], format: bytesText, topMin: 2 ** 20, steps: BYTE_STEPS },
  {
    title: 'Network',
    series: [
      ['in', 'ReceivedBytesPerSecond'],
      ['out', 'SentBytesPerSecond'],
    ],
    format: (v) => `${bytesText(v)}/s`,
    topMin: 1024,
    steps: BYTE_STEPS,
  },
]

export const UsageCharts = ({ usage }: { usage: UsageJson }): VNode => (
  <div class="charts">
    {METRICS.map((metric) => (
      <Chart key={metric.title} metric={metric} usage={usage} />
    ))}
  </div>
)

function Chart({ metric, usage }: { metric: Metric; usage: UsageJson }): VNode {
  const element = useRef<HTMLDivElement>(null)
  const plot = useRef<UPlot | null>(null)
  const theme = useStore(themeStore)
  const [cursor, setCursor] = useState<number | null>(null)
  const columns = useMemo(() => columnsOf(usage, metric), [usage, metric])

  useLayoutEffect(() => {
    const parent = element.current!
    const created = new UPlot(optionsOf(metric, parent, setCursor), columns, parent)
    plot.current = created
    const observer = new ResizeObserver(() => created.setSize({ width: parent.clientWidth, height: HEIGHT_PX }))
    observer.observe(parent)
    return () => {
      observer.disconnect()
      created.destroy()
    }
  }, [metric, theme])
  useLayoutEffect(() => plot.current?.setData(columns), [columns])

  const index = Math.min(cursor ?? Number.POSITIVE_INFINITY, columns[0].length - 1)
  const peak = Math.max(...usage.Samples.flatMap((sample) => metric.series.map(([, field]) => sample[field])))
  return (
    <div class="card chart">
      <h3>
        {metric.title}
        {cursor !== null && <span>{clockTime(columns[0][index]! * 1000)}</span>}
      </h3>
      <p class="legend">
        {metric.series.map(([name], i) => (
          <span key={name} class={name && `series series-${i}`}>
            <strong>{metric.format(columns[i + 1]![index] ?? 0)}</strong> {name || metric.unit}
          </span>
        ))}
      </p>
      <div
        ref={element}
        class="plot"
        role="img"
        aria-label={`${metric.title} over time, peak ${metric.format(peak)}`}
      />
    </div>
  )
}

/** The times in seconds, then each series. Null marks a gap. */
function columnsOf({ Samples, IntervalSeconds }: UsageJson, metric: Metric): [number[], ...(number | null)[][]] {
  const points: { seconds: number; sample: Sample | null }[] = []
  for (const sample of Samples) {
    const seconds = Date.parse(sample.Time) / 1000
    const last = points.at(-1)?.seconds ?? seconds
    if (seconds - last > GAP_INTERVALS * IntervalSeconds) points.push({ seconds: last + IntervalSeconds, sample: null })
    points.push({ seconds, sample })
  }
  return [
    points.map((p) => p.seconds),
    ...metric.series.map(([, field]) => points.map((p) => p.sample?.[field] ?? null)),
  ]
}

function optionsOf(metric: Metric, parent: HTMLElement, onCursor: (index: number | null) => void): UPlot.Options {
  const { color, fontFamily } = getComputedStyle(parent)
  const axis = { stroke: color, font: `11px ${fontFamily}`, ticks: { show: false } }
  const timeLabels = (_: UPlot, times: number[], _axis: number, _space: number, stepSeconds: number): string[] =>
    times.map((seconds) => clockTime(seconds * 1000).slice(0, stepSeconds < 60 ? 8 : 5))
  return {
    width: parent.clientWidth,
    height: HEIGHT_PX,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, sync: { key: 'usage' } },
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)] },
    scales: { y: { range: (_, _min, max) => [0, Math.max(metric.topMin, max * 1.15)] } },
    axes: [
      { ...axis, size: 24, space: 70, grid: { show: false }, values: timeLabels },
      {
        ...axis,
        size: metric.steps ? 68 : 44,
        space: 28,
        incrs: metric.steps,
        grid: { stroke: GRID_COLOR, width: 1 },
        values: (_, values) => values.map(metric.format),
      },
    ],
    series: [
      {},
      ...metric.series.map((_, i) => ({
        stroke: COLORS[i],
        fill: `${COLORS[i]}1a`,
        width: 1.5,
        points: { show: false },
      })),
    ],
  }
}
