import { Fragment, type VNode } from 'preact'
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import { printable } from '../../../common/printable.js'
import { isAdmin } from '../../permissions.js'
import { type FoundLine, GATEWAY_LOG_SOURCE } from '../../protocol.js'
import { Empty, Loading, Notice, Page } from '../components/layout.js'
import { capitalized, clockTime, counted, dayText } from '../format.js'
import type { Cluster } from '../state/cluster.js'
import { userStore } from '../state/connection.js'
import { DEFAULT_SINCE, logSearchHref, useLogSearch } from '../state/log-search.js'
import { compareNames } from '../state/status.js'
import { useStore } from '../state/store.js'
import { displayed } from '../state/use-log.js'
import { Line } from './log-viewer.js'

const TEXT_FIELDS = [
  { name: 'grep', label: 'Pattern', placeholder: 'Regular expression' },
  { name: 'since', label: 'Since', placeholder: '2h or 2027-01-04T03:00:00Z' },
  { name: 'until', label: 'Until', placeholder: 'now' },
] as const

interface SearchProps {
  readonly cluster: Cluster
  /** The parameters of the search; "" before the first one. */
  readonly query: string
}

/** The page that searches the logs of services, stacks and gateways. */
export function LogSearchPage({ cluster, query }: SearchProps): VNode {
  const [attempt, setAttempt] = useState(0)
  const search = (address: string): void => {
    if (location.hash === address) setAttempt(attempt + 1)
    else location.hash = address
  }
  return (
    <Page title="Logs" summary="Search the lines of tasks, and those that the nodes have kept">
      <SearchForm cluster={cluster} query={query} onSearch={search} />
      {query ? (
        <Results key={`${attempt} ${query}`} query={query} />
      ) : (
        <Empty icon="search" title="No search yet">
          The pattern is a regular expression, such as <code>(?i)error|timeout</code>. Without one, all lines match.
        </Empty>
      )}
    </Page>
  )
}

/** Returns the values of the form. Several sources are separated by commas. */
function fieldsOf(query: string): Record<'sources' | 'grep' | 'since' | 'until', string> {
  const parameters = new URLSearchParams(query)
  return {
    sources: parameters.getAll('source').join(','),
    grep: parameters.get('grep') ?? '',
    since: parameters.get('since') ?? (query ? '' : DEFAULT_SINCE),
    until: parameters.get('until') ?? '',
  }
}

function SearchForm({ cluster, query, onSearch }: SearchProps & { onSearch: (address: string) => void }): VNode {
  const searched = useMemo(() => fieldsOf(query), [query])
  const [fields, setFields] = useState(searched)
  useLayoutEffect(() => setFields(searched), [searched])
  const user = useStore(userStore)
  const services = [...cluster.services.values()].map(({ name }) => `service/${name}`)
  const stacks = [...cluster.services.values()].flatMap(({ stack }) => (stack ? `stack/${stack}` : []))
  const options = new Set(['', searched.sources, ...stacks, ...services].sort(compareNames))
  if (isAdmin(user)) options.add(GATEWAY_LOG_SOURCE)
  const submit = (event: Event): void => {
    event.preventDefault()
    const { sources, ...filters } = fields
    const isSameRange = filters.since === searched.since && filters.until === searched.until
    const around = isSameRange ? new URLSearchParams(query).get('around') : null
    onSearch(logSearchHref(sources.split(',').filter(Boolean), { ...filters, ...(around && { around }) }))
  }
  return (
    <form class="log-search" onSubmit={submit}>
      <label class="field">
        Source
        <select
          value={fields.sources}
          onChange={(event) => setFields({ ...fields, sources: event.currentTarget.value })}
        >
          {[...options].map((option) => (
            <option key={option} value={option}>
              {printable(option).replaceAll('/', ' ').replaceAll(',', ', ') || 'All services'}
            </option>
          ))}
        </select>
      </label>
      {TEXT_FIELDS.map(({ name, label, placeholder }) => (
        <label key={name} class="field">
          {label}
          <input
            placeholder={placeholder}
            value={fields[name]}
            onInput={(event) => setFields({ ...fields, [name]: event.currentTarget.value })}
          />
        </label>
      ))}
      <button type="submit" class="button primary">
        Search
      </button>
    </form>
  )
}

function Results({ query }: { query: string }): VNode {
  const parameters = new URLSearchParams(query)
  if (!parameters.has('source')) parameters.set('source', 'stack/*')
  const result = useLogSearch(parameters.toString())
  if (!result) return <Loading />
  const { lines, isTruncated, warnings, errors } = result
  const around = parameters.get('around')
  return (
    <div class="section">
      {[...errors, ...warnings].map((message) => (
        <Notice key={message} tone={errors.includes(message) ? 'error' : 'warning'}>
          {capitalized(printable(message))}
        </Notice>
      ))}
      {lines.length + errors.length === 0 && <Empty icon="search" title="No line matches" />}
      {lines.length > 0 && (
        <>
          <p class="muted small" role="status">
            {isTruncated
              ? `Only the ${around ? 'nearest' : 'last'} ${counted(lines.length, 'line')}: narrow the search to see the others`
              : counted(lines.length, 'line')}
          </p>
          <FoundLines lines={lines} startMs={around ? Date.parse(around) : null} />
        </>
      )}
    </div>
  )
}

/** The lines under their dates, scrolled to the start of the incident if there is one, and otherwise to the end. */
function FoundLines({ lines, startMs }: { lines: readonly FoundLine[]; startMs: number | null }): VNode {
  const scroller = useRef<HTMLDivElement>(null)
  const rows = useMemo(
    () => lines.map((line, number) => ({ ...line, ...displayed(line.text), number, day: dayText(line.timeMs) })),
    [lines],
  )
  useLayoutEffect(() => {
    const log = scroller.current!
    const start = log.querySelector<HTMLElement>('.incident-start')
    log.scrollTo({ top: start ? start.offsetTop - log.offsetTop - log.clientHeight / 2 : log.scrollHeight })
  }, [])
  const marker = startMs !== null && <p class="divider incident-start">Start of the incident, {clockTime(startMs)}</p>
  const firstAfter = rows.find(({ timeMs }) => startMs !== null && timeMs >= startMs)
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: it is scrolled by keyboard
    <div ref={scroller} class="console log" role="log" aria-label="Matching lines" aria-live="off" tabIndex={0}>
      {rows.map((row, i) => (
        <Fragment key={row.number}>
          {row.day !== rows[i - 1]?.day && <p class="divider">{row.day}</p>}
          {row === firstAfter && marker}
          <Line line={row} source={printable(row.source)} needle="" />
        </Fragment>
      ))}
      {!firstAfter && marker}
    </div>
  )
}
