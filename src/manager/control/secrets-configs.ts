import { type Caller, Config, type ConfigSpec, Secret, type SecretSpec, type UpdateRequest } from '#proto'
import { type Clock, conflict, newObjectId } from '../../common/index.js'
import { checkPayloadSyntax } from '../../common/rules/swarm-template.js'
import type { Admission } from '../feature/index.js'
import { badSpec, checkSize, objectNotFound, payloadName, stackOf, versionsOf } from '../objects/index.js'
import { authorizeObject, authorizePayloadUpdate, authorizeSpec } from '../stack-policy/index.js'
import type { ReadView, Store, Transaction } from '../store/index.js'
import { isEarlierContent, updateEarlierContent } from './earlier-contents.js'
import {
  checkUnused,
  deployValue,
  isCertificate,
  type ServiceUpdater,
  updateUsers,
  updateValue,
} from './secret-config-versions.js'
import { checkSecretName } from './validate-common.js'

type PayloadSpec = SecretSpec | ConfigSpec

const driverOf = (kind: 'secret' | 'config', spec: PayloadSpec): SecretSpec['driver'] =>
  kind === 'secret' ? (spec as SecretSpec).driver : null

/** Creates, updates and removes secrets and configs. Updates of the value are in secret-config-versions.ts. */
export class PayloadControl {
  constructor(
    private readonly store: Store,
    private readonly kind: 'secret' | 'config',
    private readonly replaced: ServiceUpdater,
    private readonly clock: Clock,
    private readonly admissions: readonly Admission[],
  ) {}

  /** Returns its name. */
  #validate(spec: PayloadSpec): string {
    const { kind } = this
    const name = checkSecretName(spec.annotations)
    const driver = driverOf(kind, spec)
    // The driver brings the data when a task needs it.
    if (driver && driver.name === '') throw badSpec('secret driver must have a name')
    if (driver && spec.data.length > 0) throw badSpec('when using a secret driver, secret data must be empty')
    if (!driver) checkSize(kind, spec.data)
    if (spec.templating && spec.templating.name !== 'golang')
      throw badSpec(`template driver ${spec.templating.name} is not known: use golang`)
    if (spec.templating) checkPayloadSyntax(`${kind} ${name}`, spec.data)
    return name
  }

  async create(spec: PayloadSpec, caller: Caller | null = null): Promise<{ id: string; warnings: string[] }> {
    const { kind } = this
    const name = this.#validate(spec)
    const id = newObjectId()
    await this.store.update((tx) => {
      authorizeSpec(tx, caller, kind === 'secret' ? { kind, spec: spec as SecretSpec } : { kind, spec })
      if (tx.byName(kind, name)) throw conflict('nameInUse', `${kind} ${name} already exists`, { name })
      if (kind === 'secret') tx.create('secret', Secret.create({ id, spec: spec as SecretSpec }))
      else tx.create('config', Config.create({ id, spec: spec as ConfigSpec }))
      // A stack's own secret takes the place of another with the name that its labels give.
      this.#admit(tx, id)
    })
    return { id, warnings: [] }
  }

  /** Stores a file of a deployment as the current version of its name. The deployment updates the stack's services. */
  putIn(tx: Transaction, spec: PayloadSpec, caller: Caller | null): string {
    const { kind } = this
    const name = this.#validate(spec)
    const present = tx.byName(kind, name)
    if (present) authorizeObject(tx, caller, { kind, spec: present.spec })
    authorizeSpec(tx, caller, kind === 'secret' ? { kind, spec: spec as SecretSpec } : { kind, spec }, present?.spec)
    const isRenewal = present !== null && isCertificate(tx, kind, name)
    if (isRenewal) authorizePayloadUpdate(tx, caller, kind, present.id)
    const id = deployValue(tx, kind, spec)
    if (id === present?.id) return id
    if (isRenewal)
      updateUsers(tx, kind, tx.get(kind, id)!, this.replaced, caller?.user ?? '', { exceptStack: stackOf(spec) })
    this.#admit(tx, id)
    return id
  }

  /** Changes labels or data. With other data, the name belongs to another object afterwards, whose id is returned. */
  async update(request: UpdateRequest, caller: Caller | null = null): Promise<{ id: string; warnings: string[] }> {
    if (request.newData) return this.#updateValue(request, caller)
    const { kind } = this
    const spec: PayloadSpec | null = request.spec?.[kind] ?? null
    if (!spec) throw badSpec(`the update has no ${kind} spec`)
    await this.store.update((tx) => {
      const stored = tx.get(kind, request.id)
      if (!stored?.spec) throw objectNotFound(kind, request.id)
      authorizeObject(tx, caller, { kind, spec: stored.spec }, spec)
      const sameData = spec.data.length === 0 || Buffer.from(spec.data).equals(stored.spec.data)
      if (spec.annotations?.name !== stored.spec.annotations?.name || !sameData)
        throw badSpec('only updates to Labels are allowed')
      const meta = { createdAt: null, updatedAt: null, version: request.version }
      const annotations = spec.annotations
      if (kind === 'secret') {
        const secret = stored as Secret
        tx.update('secret', { ...secret, meta, spec: secret.spec && { ...secret.spec, annotations } })
      } else {
        const config = stored as Config
        tx.update('config', { ...config, meta, spec: config.spec && { ...config.spec, annotations } })
      }
    })
    return { id: request.id, warnings: [] }
  }

  async #updateValue(request: UpdateRequest, caller: Caller | null): Promise<{ id: string; warnings: string[] }> {
    const { kind } = this
    const data = request.spec?.[kind]?.data ?? new Uint8Array()
    const stored = this.store.view().get(kind, request.id)?.spec
    const driver = stored && driverOf(kind, stored)
    if (driver)
      throw badSpec(
        `its data is with the driver ${driver.name}: change it there, then replace the tasks with: shoal service restart SERVICE`,
      )
    if (!request.rollback) checkSize(kind, data)
    if (!request.rollback && stored?.templating) checkPayloadSyntax(`${kind} ${stored.annotations?.name}`, data)
    let done = { id: request.id, warnings: [] as string[] }
    await this.store.update((tx) => {
      if (!tx.get(kind, request.id)) throw objectNotFound(kind, request.id)
      authorizePayloadUpdate(tx, caller, kind, request.id)
      const reference = request.spec?.[kind]?.annotations?.name ?? ''
      const update = isEarlierContent(tx, kind, request.id, reference)
        ? updateEarlierContent.bind(null, reference)
        : updateValue
      done = update(
        tx,
        kind,
        request.id,
        request.rollback ? { toNumber: request.toNumber } : { data },
        this.replaced,
        caller?.user ?? '',
      )
      // An unchanged value is no error, even if it is a certificate that has expired since.
      if (done.id !== request.id) this.#admit(tx, done.id)
    })
    return done
  }

  #admit(view: ReadView, id: string): void {
    const object = view.get(this.kind, id)!
    for (const admission of this.admissions) admission.validatePayload?.(view, this.kind, object, this.clock.now())
  }

  async remove(id: string, caller: Caller | null = null): Promise<void> {
    const { kind } = this
    await this.store.update((tx) => {
      const stored = tx.get(kind, id)
      if (!stored) throw objectNotFound(kind, id)
      authorizeObject(tx, caller, { kind, spec: stored.spec })
      const versions = stored.replaced === '' ? versionsOf(tx, kind, payloadName(stored)) : [stored]
      checkUnused(tx, kind, versions)
      if (stored.replaced === '')
        for (const admission of this.admissions) admission.validatePayloadRemoval?.(tx, kind, payloadName(stored))
      for (const v of versions) tx.remove(kind, v.id)
    })
  }
}
