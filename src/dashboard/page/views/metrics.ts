// The charts of each kind of object.
import { bytesText } from '../format.js'

export type ChartSubject = 'service' | 'node' | 'domain'

type Field =
  | 'CPUs'
  | 'MemoryBytes'
  | 'ReceivedBytesPerSecond'
  | 'SentBytesPerSecond'
  | 'DiskUsedPercent'
  | 'RequestsPerSecond'
  | 'ErrorsPerSecond'
  | 'LatencyMs'

export type Sample = { readonly Time: string } & { readonly [F in Field]?: number }

export interface Metric {
  readonly title: string
  readonly series: readonly (readonly [name: string, field: Field])[]
  readonly format: (value: number) => string
  readonly unit?: string
  /** The axis reaches at least this value, so that an idle service has a flat line. */
  readonly topMin: number
  readonly steps?: number[]
}

const BYTE_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power)

const decimals =
  (digits: number) =>
  (value: number): string =>
    String(Number(value.toFixed(digits)))

const OF_TASKS: readonly Metric[] = [
  { title: 'CPU', series: [['', 'CPUs']], format: decimals(3), unit: 'cores', topMin: 0.01 },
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

export const METRICS: Readonly<Record<ChartSubject, readonly Metric[]>> = {
  service: OF_TASKS,
  node: [
    ...OF_TASKS,
    {
      title: 'Disk',
      series: [['', 'DiskUsedPercent']],
      format: (v) => `${decimals(1)(v)}%`,
      unit: 'used',
      topMin: 100,
    },
  ],
  domain: [
    { title: 'Requests', series: [['', 'RequestsPerSecond']], format: decimals(2), unit: 'per second', topMin: 0.1 },
    { title: 'Errors (5xx)', series: [['', 'ErrorsPerSecond']], format: decimals(2), unit: 'per second', topMin: 0.1 },
    { title: 'Latency', series: [['', 'LatencyMs']], format: decimals(1), unit: 'ms', topMin: 10 },
  ],
}
