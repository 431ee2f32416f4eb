import type { VNode } from 'preact'
import type { SpecChange } from '../../protocol.js'
import { useEngine } from '../state/use-engine.js'
import { Tags } from './values.js'

/** The field of a specification that counts its restarts. */
export const RESTART_FIELD = 'ForceUpdate'

/** The differences between two specifications. */
export const Changes = ({ changes }: { changes: readonly SpecChange[] }): VNode => (
  <dl class="changes">
    {changes.map((change) => (
      <div key={change.field}>
        <dt>{change.field === RESTART_FIELD ? 'Tasks' : change.field}</dt>
        <dd>{change.field === 'Networks' ? <NetworkChange {...change} /> : <Entries {...change} />}</dd>
      </div>
    ))}
  </dl>
)

/** An entry that is both removed and added has another value, which the page does not get. */
const Entries = ({ field, removed, added }: SpecChange): VNode => (
  <>
    {removed.length + added.length === 0 && (
      <span class="muted">{field === RESTART_FIELD ? 'restarted' : 'changed'}</span>
    )}
    {removed.map((entry) =>
      added.includes(entry) ? (
        <span key={entry}>
          <span class="mono">{entry}</span>{' '}
          <span class="muted">{field === 'Mounts' ? 'has changed' : 'has another value'}</span>
        </span>
      ) : (
        <del key={entry} class="mono">
          − {entry}
        </del>
      ),
    )}
    {added
      .filter((entry) => !removed.includes(entry))
      .map((entry) => (
        <ins key={entry} class="mono">
          + {entry}
        </ins>
      ))}
  </>
)

function NetworkChange({ field, removed, added }: SpecChange): VNode {
  const nameOf = useNetworkNames([...removed, ...added])
  return <Entries field={field} removed={removed.map(nameOf)} added={added.map(nameOf)} />
}

export const NetworkTags = ({ ids }: { ids: readonly string[] }): VNode => <Tags tags={ids.map(useNetworkNames(ids))} />

/** A network that has been removed keeps its ID. */
function useNetworkNames(ids: readonly string[]): (id: string) => string {
  const { value } = useEngine<readonly { Id: string; Name: string }[]>('/networks', ids.join())
  return (id) => value?.find((network) => network.Id === id)?.Name ?? id
}
