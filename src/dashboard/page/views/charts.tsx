import type { VNode } from 'preact'
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import UPlot from 'uplot'
import type { TimelineEntryJson } from '../../../common/api/timeline.js'
import { clockTime, shortDayText } from '../format.js'
import { useStore } from '../state/store.js'
import { themeStore } from '../state/theme.js'
import { type ChartSubject, METRICS, type Metric, type Sample } from './metrics.js'
import type { UsageJson } from './usage.js'

const HEIGHT_PX = 130
/** They have enough contrast in both themes. styles/charts.css has the same for the legend. */
const COLORS = ['#3b7ff0', '#14a39a']
const GRID_COLOR = '#8892a326'
/** Samples that are further apart than this many intervals are not joined by a line. */
const GAP_INTERVALS = 3
const DEPLOY_COLOR = '#a065e0'
/** How many of the marked deploys are listed below the charts. */
const LISTED_DEPLOYS = 5

export function UsageCharts({
  of,
  usage,
  deploys,
  isOutdated,
}: {
  of: ChartSubject
  usage: UsageJson
  deploys: readonly TimelineEntryJson[]
  isOutdated: boolean
}): VNode {
  const marked = deploys.filter(({ Time }) => Date.parse(Time) >= Date.parse(usage.Samples[0]!.Time))
  const marks = marked.map(({ Time }) => Date.parse(Time) / 1000)
  return (
    <>
      <div class="charts">
        {METRICS[of].map((metric) => (
          <Chart key={metric.title} metric={metric} usage={usage} marks={marks} isOutdated={isOutdated} />
        ))}
      </div>
      {marked.length > 0 && (
        <ul class="deploys muted small" aria-label="The last deploys in the charts">
          {marked.slice(-LISTED_DEPLOYS).map(({ ID, Time, Subject, Message, Author }) => (
            <li key={ID}>
              {timeText(Date.parse(Time))} <bdi>{`${Subject.Name} ${Message}${Author && `, by ${Author}`}`}</bdi>
            </li>
          ))}
        </ul>
      )}
    </>
  )
}

const timeText = (timeMs: number): string => `${shortDayText(timeMs)}, ${clockTime(timeMs)}`

interface ChartProps {
  readonly metric: Metric
  readonly usage: UsageJson
  /** The times of deploys, in seconds. */
  readonly marks: readonly number[]
  /** Whether the legend has a value only under the cursor. */
  readonly isOutdated: boolean
}

function Chart({ metric, usage, marks, isOutdated }: ChartProps): VNode {
  const currentMarks = useRef(marks)
  currentMarks.current = marks
  const element = useRef<HTMLDivElement>(null)
  const plot = useRef<UPlot | null>(null)
  const theme = useStore(themeStore)
  const [cursor, setCursor] = useState<number | null>(null)
  const columns = useMemo(() => columnsOf(usage, metric), [usage, metric])

  useLayoutEffect(() => {
    const parent = element.current!
    const created = new UPlot(
      optionsOf(metric, parent, setCursor, () => currentMarks.current),
      columns,
      parent,
    )
    plot.current = created
    const observer = new ResizeObserver(() => created.setSize({ width: parent.clientWidth, height: HEIGHT_PX }))
    observer.observe(parent)
    return () => {
      observer.disconnect()
      created.destroy()
    }
  }, [metric, theme])
  useLayoutEffect(() => plot.current?.setData(columns), [columns, marks.join()])

  const index = Math.min(cursor ?? Number.POSITIVE_INFINITY, columns[0].length - 1)
  const valueText = (value: number | null): string =>
    value === null || (isOutdated && cursor === null) ? '–' : metric.format(value)
  const peak = Math.max(...usage.Samples.flatMap((sample) => metric.series.map(([, field]) => sample[field] ?? 0)))
  return (
    <div class="card chart">
      <h3>
        {metric.title}
        {cursor !== null && <span>{timeText(columns[0][index]! * 1000)}</span>}
      </h3>
      <p class="legend">
        {metric.series.map(([name], i) => (
          <span key={name} class={name && `series series-${i}`}>
            <strong>{valueText(columns[i + 1]![index] ?? null)}</strong> {name || metric.unit}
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

function optionsOf(
  metric: Metric,
  parent: HTMLElement,
  onCursor: (index: number | null) => void,
  marks: () => readonly number[],
): UPlot.Options {
  const { color, fontFamily } = getComputedStyle(parent)
  const axis = { stroke: color, font: `11px ${fontFamily}`, ticks: { show: false } }
  const timeLabels = (_: UPlot, times: number[], _axis: number, _space: number, stepSeconds: number): string[] =>
    times.map((seconds) => {
      const time = clockTime(seconds * 1000)
      return time === '00:00:00' ? shortDayText(seconds * 1000) : time.slice(0, stepSeconds < 60 ? 8 : 5)
    })
  return {
    width: parent.clientWidth,
    height: HEIGHT_PX,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, sync: { key: 'usage' } },
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)], draw: [(plot) => drawMarks(plot, marks())] },
    scales: {
      x: { range: (_, min, max) => [min, Math.max(max, ...marks())] },
      y: { range: (_, _min, max) => [0, Math.max(metric.topMin, max * 1.15)] },
    },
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

function drawMarks(plot: UPlot, marks: readonly number[]): void {
  const { ctx, bbox } = plot
  ctx.save()
  ctx.strokeStyle = DEPLOY_COLOR
  ctx.lineWidth = devicePixelRatio
  ctx.setLineDash([4 * devicePixelRatio, 3 * devicePixelRatio])
  ctx.beginPath()
  for (const seconds of marks) {
    const x = plot.valToPos(seconds, 'x', true)
    ctx.moveTo(x, bbox.top)
    ctx.lineTo(x, bbox.top + bbox.height)
  }
  ctx.stroke()
  ctx.restore()
}
