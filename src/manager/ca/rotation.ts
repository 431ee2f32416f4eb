import { type Cluster, type Node, type RootCA, RootRotation } from '#proto'
import { type Clock, invalid, isKind, ShoalError, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { ReadView, Store } from '../store/index.js'
import {
  checkRoot,
  createNextRoot,
  crossSign,
  isIssuedBy,
  looksSelfSigned,
  newSigningRequest,
  type RootKeyPair,
} from './certificates.js'
import { type ExternalCaClient, issuersFor } from './external.js'
import { newJoinToken, rootDigest } from './token.js'

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()
/** How long changes of nodes are collected before their certificates are checked, in ms. */
const CHECK_DELAY_MS = 1_000

/**
 * The nodes that would be locked out if the old root were dropped now. A certificate that was issued may not have reached
 * its node's disk, so the roots that a node reports decide. Nodes that never got a certificate are not waited for.
 */
export const nodesToRotate = (view: ReadView, { cert, crossSignedCert }: RootRotation): Node[] =>
  view
    .list('node')
    .filter(({ certificate, description }) =>
      description?.trustRoot.length
        ? !text(description.trustRoot).includes(text(cert))
        : certificate.length > 0 && !text(certificate).includes(text(crossSignedCert)),
    )

/** The fields that make a root the only one. */
export const replaceRoot = (ca: RootCA, { cert, key }: Pick<RootCA, 'cert' | 'key'>): Partial<RootCA> => ({
  cert,
  key,
  digest: rootDigest(text(cert)),
  workerToken: newJoinToken(text(cert)),
  managerToken: newJoinToken(text(cert)),
  rotation: null,
  epoch: ca.epoch + 1,
})

/**
 * On the leader: makes the new root that a cluster update asked for, and cross-signs it with the old one. When every
 * node has a certificate of the new root, it becomes the only one. The join tokens change then, because they contain
 * the root's digest.
 */
export class RootRotator {
  readonly #stopWatch: () => void
  #timer: Timer | null = null
  #running: Promise<void> | null = null
  #stopped = false

  constructor(
    private readonly store: Store,
    private readonly clock: Clock,
    private readonly logger: Logger,
  ) {
    this.#stopWatch = store.onCommit((c) => {
      if (c.reset || c.events.some((e) => e.kind === 'cluster' || e.kind === 'node')) this.#schedule()
    })
    this.#schedule()
  }

  async stop(): Promise<void> {
    this.#stopped = true
    this.#stopWatch()
    this.#timer?.cancel()
    await this.#running
  }

  #schedule(): void {
    if (this.#stopped || !this.store.view().cluster()?.rootCa?.rotation) return
    this.#timer ??= this.clock.after(CHECK_DELAY_MS, () => {
      this.#timer = null
      if (this.#running) this.#schedule()
      else this.#check()
    })
  }

  #check(): void {
    this.#running = this.#finish()
      .catch((e: unknown) => {
        this.#schedule()
        if (!isKind(e, 'unavailable'))
          this.logger.warn('root CA rotation failed, retrying', { error: ShoalError.from(e).message })
      })
      .finally(() => {
        this.#running = null
      })
  }

  async #finish(): Promise<void> {
    const view = this.store.view()
    const rotation = view.cluster()?.rootCa?.rotation
    if (!rotation) return
    const root = text(rotation.cert)
    // A new certificate for the same key locks nobody out.
    if (nodesToRotate(view, rotation).length > 0 && !(await isIssuedBy(text(view.cluster()!.rootCa!.cert), root)))
      return
    await this.store.update((tx) => {
      const cluster = tx.cluster()
      const ca = cluster?.rootCa
      if (!cluster || !ca?.rotation || text(ca.rotation.cert) !== root || this.#stopped) return
      tx.update('cluster', { ...cluster, rootCa: { ...ca, ...replaceRoot(ca, ca.rotation) } })
    })
    this.logger.info('root rotation is complete', { digest: rootDigest(root) })
  }
}

/** Creates the keys and signatures before the transaction, because these operations are asynchronous. */
export async function prepareRotation(
  cluster: Cluster,
  given: { readonly cert: Uint8Array; readonly key: Uint8Array },
  nowMs: number,
  external: ExternalCaClient | null,
): Promise<RootRotation> {
  const ca = cluster.rootCa!
  const old = { cert: text(ca.cert), key: text(ca.key) }
  const next: RootKeyPair =
    given.cert.length > 0 ? { cert: text(given.cert), key: text(given.key) } : await createNextRoot(old, nowMs)
  checkRoot(next, nowMs)
  return RootRotation.create({
    cert: Buffer.from(next.cert),
    key: Buffer.from(next.key),
    crossSignedCert: Buffer.from(await crossSigned(cluster, old, next, external)),
  })
}

/** Signs with the old root's key, or through the external CA that has it. */
async function crossSigned(
  cluster: Cluster,
  old: RootKeyPair,
  next: RootKeyPair,
  external: ExternalCaClient | null,
): Promise<string> {
  if (old.key !== '') return crossSign(old, next.cert)
  const { csr } = await newSigningRequest(next.key)
  const signed = await external!.crossSign(issuersFor(cluster.spec?.ca, old.cert), old.cert, next.cert, csr)
  if (looksSelfSigned(signed))
    throw invalid(
      'badCaCert',
      'the new CA certificate has the subject of the external CA, which then omits the authority key ID that nodes need: use another subject',
    )
  return signed
}
