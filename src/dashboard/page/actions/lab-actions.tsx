import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { LabView } from '../../protocol.js'
import { ActionButton, ActionDialog } from './action-dialog.js'

type LabHost = LabView['hosts'][number]

export function PowerButton({ host, isIconOnly }: { host: LabHost; isIconOnly?: boolean }): VNode {
  const action = { type: 'lab-power', host: host.name, isOn: !host.isOn } as const
  const text = host.isOn ? 'Switch off' : 'Switch on'
  const dialog = (
    <ActionDialog title={`Switch off ${host.name}?`} verb={text} isDestructive action={action}>
      <p class="muted">Its daemon and containers are killed, as in a power failure. Its data stays.</p>
    </ActionDialog>
  )
  return (
    <ActionButton
      icon="power"
      variant={isIconOnly ? 'quiet' : undefined}
      label={`${text} ${host.name}`}
      does={host.isOn ? dialog : action}
    >
      {!isIconOnly && text}
    </ActionButton>
  )
}

export const PartitionButton = ({ lab, host }: { lab: LabView; host: LabHost }): VNode => (
  <ActionButton icon="disconnect" label={`Cut link of ${host.name}`} does={<PartitionDialog lab={lab} host={host} />}>
    Cut link
  </ActionButton>
)

function PartitionDialog({ lab, host }: { lab: LabView; host: LabHost }): VNode {
  const [to, setTo] = useState('')
  return (
    <ActionDialog
      title={`Cut a link of ${host.name}`}
      verb="Cut link"
      isDestructive
      action={{ type: 'lab-partition', from: host.name, ...(to !== '' && { to }) }}
    >
      <label class="field">
        Link to
        <select value={to} onChange={(e) => setTo(e.currentTarget.value)}>
          <option value="">All other hosts</option>
          {lab.hosts
            .filter((other) => other.name !== host.name)
            .map(({ name }) => (
              <option key={name}>{name}</option>
            ))}
        </select>
      </label>
      <p class="muted">Packets are dropped in both directions until you heal the links.</p>
    </ActionDialog>
  )
}
