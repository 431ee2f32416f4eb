import { Component, type ComponentChildren, type VNode } from 'preact'
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import { Button, Filter, ToggleGroup } from '../components/controls.js'
import { Notice } from '../components/layout.js'
import { Badge } from '../components/values.js'
import { capitalized, clockTime, counted } from '../format.js'
import { readSetting, writeSetting } from '../state/api.js'
import type { Cluster } from '../state/cluster.js'
import { logSearchHref } from '../state/log-search.js'
import { taskName } from '../state/status.js'
import { type NumberedLine, useLog } from '../state/use-log.js'

/** The filter searches all lines that are kept; this many of its matches are rendered. */
const RENDERED_LINES_MAX = 1000
/** How far from the end the view still counts as being at the end. */
const END_DISTANCE_PX = 24
const STREAMS = ['All', 'stdout', 'stderr'] as const
const WRAP_MODES = ['Wrap', 'No wrap'] as const
const WRAP_KEY = 'shoal.log-wrap'

interface LogViewerProps {
  readonly cluster: Cluster
  readonly serviceId: string
  /** Limits the log to one task. */
  readonly taskId?: string
}

export function LogViewer({ cluster, serviceId, taskId: only }: LogViewerProps): VNode {
  const [attempt, setAttempt] = useState(0)
  // The lines of a removed task are only in the log of its service. A log that is open stays as it is.
  const source = useMemo(
    () => (only && cluster.tasks.has(only) ? `task=${only}` : `service=${serviceId}`),
    [serviceId, only, attempt],
  )
  const log = useLog(source, attempt)
  const [filter, setFilter] = useState('')
  const [stream, setStream] = useState<(typeof STREAMS)[number]>('All')
  const [wrap, setWrap] = useState(() => WRAP_MODES.find((mode) => mode === readSetting(WRAP_KEY)) ?? 'Wrap')
  /** While the user has scrolled up, the lines of that moment stay. */
  const [paused, setPaused] = useState<readonly NumberedLine[] | null>(null)
  const scroller = useRef<HTMLDivElement>(null)

  const sourceOf = ({ taskId }: NumberedLine): string => {
    if (only) return ''
    const task = cluster.tasks.get(taskId)
    if (!task) return taskId.slice(0, 12)
    return task.slot ? taskName(cluster, task) : (cluster.nodes.get(task.nodeId)?.hostname ?? '')
  }
  const needle = filter.toLowerCase()
  const lines =
    paused ?? (only && source.startsWith('service=') ? log.lines.filter((line) => line.taskId === only) : log.lines)
  const matching = lines.filter(
    (line) =>
      (stream === 'All' || line.stream === stream) &&
      (needle === '' || `${sourceOf(line)} ${line.text}`.toLowerCase().includes(needle)),
  )
  const rendered = matching.slice(-RENDERED_LINES_MAX)

  useLayoutEffect(() => {
    if (!paused) scroller.current?.scrollTo({ top: scroller.current.scrollHeight })
  }, [log.lines, paused, filter, stream, wrap])
  const onScroll = (): void => {
    const { scrollHeight, scrollTop, clientHeight } = scroller.current!
    setPaused(scrollHeight - scrollTop - clientHeight > END_DISTANCE_PX ? lines : null)
  }

  const chooseWrap = (mode: typeof wrap): void => {
    writeSetting(WRAP_KEY, mode)
    setWrap(mode)
  }
  const download = (): void => {
    const task = cluster.tasks.get(only ?? '')
    const name = (task ? taskName(cluster, task) : cluster.services.get(serviceId)?.name) ?? serviceId
    const fields = matching.map((line) => [new Date(line.timeMs).toISOString(), sourceOf(line), line.text])
    saveFile(
      `${name}.log`,
      fields.map((line) => `${line.filter(Boolean).join(' ')}\n`),
    )
  }

  const service = cluster.services.get(serviceId)
  const state = paused && log.state === 'following' ? 'paused' : log.state
  return (
    <div class="section">
      <div class="section-header">
        <div class="toolbar">
          <Filter label="Filter lines" value={filter} onChange={setFilter} />
          <ToggleGroup label="Stream" options={STREAMS} value={stream} onChange={setStream} />
          <ToggleGroup label="Long lines" options={WRAP_MODES} value={wrap} onChange={chooseWrap} />
        </div>
        <div class="toolbar">
          <span class="muted small">
            {rendered.length < lines.length && `${rendered.length.toLocaleString('en')} of `}
            {counted(lines.length, 'line')}
          </span>
          <Badge isLive status={{ tone: state === 'following' ? 'ok' : 'neutral', label: state }} />
          <Button icon="download" disabled={matching.length === 0} onClick={download}>
            Download
          </Button>
          {service && (
            <a class="button" href={logSearchHref([`service/${service.name}`])}>
              Search earlier lines
            </a>
          )}
          {paused && (
            <Button icon="down" onClick={() => setPaused(null)}>
              Go to end
            </Button>
          )}
          {state === 'ended' && (
            <Button icon="restart" onClick={() => setAttempt(attempt + 1)}>
              Reload
            </Button>
          )}
        </div>
      </div>
      {log.error && <Notice tone="error">{capitalized(log.error)}</Notice>}
      <div
        ref={scroller}
        class={`console log ${wrap === 'Wrap' ? '' : 'no-wrap'}`}
        role="log"
        aria-label="Log"
        aria-live="off"
        // biome-ignore lint/a11y/noNoninteractiveTabindex: it is scrolled by keyboard
        tabIndex={0}
        onScroll={onScroll}
      >
        {rendered.map((line) => (
          <Line key={line.number} line={line} source={sourceOf(line)} needle={needle} />
        ))}
        {rendered.length === 0 && log.state !== 'connecting' && (
          <p class="placeholder">{lines.length > 0 ? 'No line matches the filter.' : 'No output so far.'}</p>
        )}
      </div>
    </div>
  )
}

function saveFile(name: string, lines: string[]): void {
  const href = URL.createObjectURL(new Blob(lines, { type: 'text/plain' }))
  Object.assign(document.createElement('a'), { href, download: name }).click()
  URL.revokeObjectURL(href)
}

interface LineProps {
  readonly line: NumberedLine
  readonly source: string
  readonly needle: string
}

/** A class, so that only new lines are rendered. */
export class Line extends Component<LineProps> {
  override shouldComponentUpdate({ line, source, needle }: LineProps): boolean {
    return line !== this.props.line || source !== this.props.source || needle !== this.props.needle
  }

  override render(): VNode {
    const { line, source, needle } = this.props
    return (
      <div class={`line ${line.stream}`}>
        <span class="time">{clockTime(line.timeMs)}</span>
        {source && <bdi class="source">{source}</bdi>}
        <bdi class="text" dir="ltr">
          {line.spans.map(({ text, style }, i) => (
            <span key={i} style={{ ...style }}>
              {highlighted(text, needle)}
            </span>
          ))}
        </bdi>
      </div>
    )
  }
}

function highlighted(text: string, needle: string): ComponentChildren {
  if (needle === '') return text
  const pattern = new RegExp(`(${needle.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')})`, 'i')
  return text.split(pattern).map((part, i) => (i % 2 === 1 ? <mark key={i}>{part}</mark> : part))
}
