import { PassThrough } from 'node:stream'
import { ApiError, type EngineClient } from '../../src/common/api/engine-client.js'
import type { ContainerEvent, InspectedContainer } from '../../src/compose/executor/run-table.js'
import { type Container, LABEL } from '../../src/compose/index.js'

/** The containers of a daemon, with the events that have not been delivered yet. An id is a service and a digit. */
export class ContainerModel {
  readonly states = new Map<string, InspectedContainer['State']>()
  readonly pending: ContainerEvent[] = []
  events = new PassThrough()
  nowMs = 1_700_000_000_000

  /** Carries out `ID start`, `ID exited CODE`, `ID restarting CODE`, `ID health STATUS`, `ID cancel` or `ID destroy`. */
  act(step: string): void {
    const [id = '', verb = '', value = ''] = step.split(' ')
    this.nowMs += 10
    const time = new Date(this.nowMs).toISOString()
    const state = this.states.get(id) ?? { Status: 'created', ExitCode: 0 }
    const change = (to: Partial<typeof state>, Action?: string, more = {}): void => {
      this.states.set(id, { ...state, ...to })
      const Attributes = { ...labelsOf(id), name: id, ...more }
      if (Action) this.pending.push({ Action, timeNano: this.nowMs * 1e6, Actor: { ID: id, Attributes } })
    }
    const health = (Status: string) => state.Health && { Health: { Status } }
    if (verb === 'start') change({ Status: 'running', ExitCode: 0, StartedAt: time, ...health('starting') }, verb)
    else if (verb === 'health') change({ Health: { Status: value } }, `health_status: ${value}`)
    else if (verb === 'cancel') change({ Status: 'exited' })
    else if (verb === 'create' || verb === 'destroy') change({}, verb)
    else
      change({ Status: verb, ExitCode: Number(value), FinishedAt: time, ...health('unhealthy') }, 'die', {
        exitCode: value,
      })
    if (verb === 'destroy') this.states.delete(id)
  }

  inspect(id: string): InspectedContainer | null {
    const State = this.states.get(id)
    return State ? { Name: `/${id}`, Config: { Labels: labelsOf(id), Tty: false }, State } : null
  }

  deliver(): void {
    for (const event of this.pending.splice(0)) this.events.write(`${JSON.stringify(event)}\n`)
  }

  readonly api = {
    get: async (path: string) => {
      if (path === '/containers/json') return [...this.states.keys()].map(containerOf)
      return this.inspect(path.split('/')[2]!) ?? Promise.reject(new ApiError('No such container', 404))
    },
    stream: async () => {
      this.pending.length = 0
      this.events = new PassThrough()
      return this.events
    },
  } as unknown as EngineClient
}

const labelsOf = (id: string) => ({ [LABEL.service]: id.replace(/\d$/, ''), [LABEL.hash]: 'h' })
export const containerOf = (Id: string): Container => ({ Id, Names: [`/${Id}`], State: '', Labels: labelsOf(Id) })
