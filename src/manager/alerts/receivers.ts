import type * as grpc from '@grpc/grpc-js'
import {
  type AlertAcknowledgement,
  type AlertReceiver,
  AlertReceiverList,
  type AlertReceiverName,
  type AlertReceiverStatus,
  type AlertSilence,
  type AlertSilenceRequest,
  type AlertState,
  Alerts,
  Empty,
} from '#proto'
import { conflict, invalid, newObjectId, notFound } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { groupOf } from '../../common/rules/volume-kind.js'
import type { AlertApi } from '../contract.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import type { StatusSource } from '../problems/index.js'
import type { Store } from '../store/index.js'
import { checkedEmailSettings } from './email-settings.js'
import { type AlertRequest, type Notification, requestFor } from './message.js'
import { ACKNOWLEDGED_MAX, EMAIL_TIMEOUT_MS, RECEIVERS_MAX } from './options.js'
import type { Channel, Sender } from './sender.js'
import { newSilence, withoutExpiredSilences, withoutSilence, withSilence } from './silences.js'
import { alertState, changeState, pendingEvents, withAcknowledgement, withoutReceiver, withReceiver } from './state.js'
import { checkUrl, hostOf } from './webhook.js'

const NAME = /^[a-zA-Z0-9][\w.-]{0,63}$/

export interface ReceiverModules extends LeaderCallModules {
  readonly store: Store
  readonly sender: Sender
  readonly status: Pick<StatusSource, 'read'>
  readonly origin: () => Pick<Notification, 'clusterId' | 'clusterName' | 'manager'>
}

/** The receivers of alerts, and the silences. URLs and passwords are encrypted on the managers' disks as secrets are, and never returned. */
export class AlertReceivers implements AlertApi {
  readonly #calls: LeaderCalls<typeof Alerts>

  constructor(private readonly modules: ReceiverModules) {
    this.#calls = new LeaderCalls(
      modules,
      Alerts,
      {
        Add: (receiver) => this.#add(receiver),
        Remove: ({ name }: AlertReceiverName) =>
          this.#change((state) => withoutReceiver(state, find(state, name).name)),
        List: async () => this.#list(),
        Test: ({ name }: AlertReceiverName) => this.#test(name),
        Silence: (request) => this.#silence(request),
        Unsilence: ({ id }) => this.#change((state) => withoutSilence(state, id)),
        ListSilences: async () => ({
          silences: withoutExpiredSilences(alertState(modules.store.view()), modules.store.now()).silences,
        }),
        AcknowledgeFailover: ({ volume }) => this.#acknowledgeFailover(volume),
        Acknowledge: (ack) => this.#change((state) => withAcknowledgement(state, ack)),
      },
      { methods: ['Test'], ms: EMAIL_TIMEOUT_MS },
    )
  }

  async add(receiver: AlertReceiver): Promise<void> {
    await this.#calls.call('Add', receiver)
  }

  async remove(name: string): Promise<void> {
    await this.#calls.call('Remove', { name })
  }

  async list(): Promise<readonly AlertReceiverStatus[]> {
    return (await this.#calls.read('List', Empty.create())).receivers
  }

  async test(name: string): Promise<void> {
    await this.#calls.call('Test', { name })
  }

  async silence(request: AlertSilenceRequest): Promise<AlertSilence> {
    return this.#calls.call('Silence', request)
  }

  async unsilence(id: string): Promise<void> {
    await this.#calls.call('Unsilence', { id })
  }

  async silences(): Promise<readonly AlertSilence[]> {
    return (await this.#calls.read('ListSilences', Empty.create())).silences
  }

  async acknowledgeFailover(volume: string): Promise<void> {
    await this.#calls.call('AcknowledgeFailover', { volume })
  }

  async acknowledge(ack: AlertAcknowledgement): Promise<void> {
    await this.#calls.call('Acknowledge', ack)
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  async #add(receiver: AlertReceiver): Promise<Empty> {
    const { name, webhookUrl, heartbeatUrl } = receiver
    if (!NAME.test(name))
      throw invalid(
        'badName',
        // A URL in the place of the name is not repeated.
        `invalid alert receiver name${name.includes('://') ? '' : ` "${printable(name, 80)}"`}: use up to 64 letters, digits, "-", "_" and ".", beginning with a letter or digit`,
      )
    const email = receiver.email && checkedEmailSettings(receiver.email)
    if (email && webhookUrl)
      throw invalid('badUrl', `alert receiver ${name} has both a webhook and email addresses: add a receiver for each`)
    if (!webhookUrl && !heartbeatUrl && !email)
      throw invalid('noUrl', `alert receiver ${name} needs a webhook or heartbeat URL, or an email address`)
    if (webhookUrl) checkUrl('webhook', webhookUrl)
    if (heartbeatUrl) checkUrl('heartbeat', heartbeatUrl)
    return this.#change((state) => {
      if (state.receivers.some((r) => r.name === name))
        throw conflict('nameInUse', `alert receiver ${name} already exists; to replace it: shoal alert rm ${name}`)
      if (state.receivers.length >= RECEIVERS_MAX)
        throw invalid('tooManyReceivers', `a cluster has at most ${RECEIVERS_MAX} alert receivers: remove one first`)
      return withReceiver(state, { ...receiver, email, id: newObjectId() })
    })
  }

  #silence(request: AlertSilenceRequest): Promise<AlertSilence> {
    return this.modules.store.update((tx) => {
      const silence = newSilence(tx, request, { id: newObjectId(), now: tx.now })
      changeState(tx, (state) => withSilence(withoutExpiredSilences(state, tx.now), silence))
      return silence
    })
  }

  async #acknowledgeFailover(volume: string): Promise<Empty> {
    const { store, status } = this.modules
    const { problems } = await status.read()
    const names = [volume, groupOf(store.view().byName('volume', volume))]
    const keys = problems.flatMap((p) =>
      p.kind === 'volume_failed_over' && names.includes(p.subject.name) ? p.key : [],
    )
    if (keys.length === 0)
      throw notFound('noFailover', `volume ${printable(volume, 80)} has no failover to acknowledge: see shoal status`)
    return this.#change((state) => ({
      ...state,
      acknowledged: [...state.acknowledged, ...keys].slice(-ACKNOWLEDGED_MAX),
    }))
  }

  #list(): AlertReceiverList {
    const { store, sender } = this.modules
    const state = alertState(store.view())
    const receivers = state.receivers.map((receiver) => ({
      name: receiver.name,
      format: receiver.format,
      isCriticalOnly: receiver.isCriticalOnly,
      webhookHost: hostOf(receiver.webhookUrl),
      heartbeatHost: hostOf(receiver.heartbeatUrl),
      smtpHost: hostOf(receiver.email?.serverUrl ?? ''),
      emailTo: receiver.email?.to ?? [],
      pending: pendingEvents(state, receiver).length,
      error: Object.entries({
        ...(receiver.email
          ? { email: receiver.error || sender.error(receiver, 'webhook') }
          : { webhook: sender.error(receiver, 'webhook') }),
        heartbeat: sender.error(receiver, 'heartbeat'),
      })
        .flatMap(([what, error]) => (error ? `${what}: ${error}` : []))
        .join('; '),
    }))
    return AlertReceiverList.create({ receivers })
  }

  async #test(name: string): Promise<Empty> {
    const { store, sender, origin } = this.modules
    const receiver = find(alertState(store.view()), name)
    const test = async (channel: Channel, what: string, request: AlertRequest): Promise<string> => {
      const error = request.url && (await sender.test(receiver, channel, request))
      return error && `the ${what} at ${hostOf(request.url)} failed: ${error}`
    }
    const message = requestFor(receiver, { ...origin(), events: [], dropped: 0 })
    const failures = await Promise.all([
      test('webhook', receiver.email ? 'SMTP server' : 'webhook', message),
      test('heartbeat', 'heartbeat', { url: receiver.heartbeatUrl }),
    ])
    const text = failures.filter(Boolean).join('; ')
    if (text)
      throw conflict('testFailed', `alert receiver ${name}, called from ${printable(origin().manager)}: ${text}`)
    return Empty.create()
  }

  async #change(change: (state: AlertState) => AlertState): Promise<Empty> {
    await this.modules.store.update((tx) => changeState(tx, change))
    return Empty.create()
  }
}

function find(state: AlertState, name: string): AlertReceiver {
  const receiver = state.receivers.find((r) => r.name === name)
  if (!receiver) throw notFound('noReceiver', `alert receiver ${printable(name, 80)} not found: see shoal alert ls`)
  return receiver
}
