import { generateKeyPair, hash } from 'node:crypto'
import { readdir, rename } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { Mutex, parseWithChecksum, ShoalError, stringifyWithChecksum, syncDirectory } from '../common/index.js'
import { removeTree } from '../common/remove-tree.js'
import { readIfPresent, writeDurable } from '../common/state-files.js'
import { type NodeIdentity, readIdentity, sealNodeKey } from '../manager/index.js'

/** A node's persistent swarm state, in <data-root>/swarm/. */
export interface NodeState {
  readonly listenAddress: string
  readonly advertiseAddress: string
  readonly dataPathAddress: string
  /** The node joined with --behind-nat. */
  readonly isBehindNat?: boolean
  /** The managers that sessions named, best first. */
  readonly remoteManagers: readonly { readonly nodeId: string; readonly address: string }[]
  readonly autolock: boolean
  /** Where each of the three addresses was last seen. One that was never on an interface has no entry. */
  readonly interfaces?: Readonly<Record<string, AddressOrigin>>
  /** When this node last changed its advertised address as the only manager, in ms since the epoch. */
  readonly addressChangedMs?: number
}

/** The interface that an address of the node was on. */
export interface AddressOrigin {
  readonly dev: string
  readonly prefix: number
  /** Addresses that the interface has had beside it, and that are therefore no replacement for it. */
  readonly others: readonly string[]
}

/** A second copy of node.json, which only `shoald --repair` reads. */
export const NODE_STATE_COPY = 'node.json.copy'

const FILES = {
  state: 'node.json',
  left: 'node.json.left',
  cert: 'certificates/swarm-node.crt',
  key: 'certificates/swarm-node.key',
  ca: 'certificates/swarm-root-ca.crt',
}

const LEFTOVER_FILES = [
  'certificates',
  'raft',
  'raft.removed',
  'raft-settings.json',
  'worker',
  'node.json.tmp',
  NODE_STATE_COPY,
  FILES.left,
]

/**
 * Reads and writes the node's state, key and certificate. On a locked manager the private key is encrypted
 * (manager/keys): `load` returns it encrypted, and `setDecryptedKey` supplies the plaintext.
 */
export class NodeStateStore {
  /** The private key in clear; null while it is not known. */
  #key: string | null = null
  #secret: Uint8Array | null = null
  /** Serializes writes of the key and of the state. */
  readonly #writes = new Mutex()

  constructor(readonly dir: string) {}

  /** Gives the store a key that was decrypted. It is encrypted with the same secret when it is written next. */
  setDecryptedKey(key: string, secret: Uint8Array | null): void {
    this.#key = key
    this.#secret = secret
  }

  /** From now on the key is stored encrypted with `secret`, or in clear if that is null. */
  sealWith(secret: Uint8Array | null): Promise<void> {
    return this.#writes.run(async () => {
      if (isSame(secret, this.#secret)) return
      this.#secret = secret
      if (this.#key !== null) await this.#writeKey(this.#key)
    })
  }

  /**
   * The key with which this node asks to join. It is on disk before the node asks: if the daemon dies before it has the
   * answer, the next `join` uses the same key, and the cluster takes it for the same node. The file lies beside the
   * directory, because a failed join removes the directory.
   */
  async joiningKey(): Promise<string> {
    const file = `${this.dir}.joining`
    const known = await readIfPresent(file)
    if (known) return known
    const { privateKey } = await promisify(generateKeyPair)('ec', {
      namedCurve: 'P-256',
      privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
      publicKeyEncoding: { type: 'spki', format: 'pem' },
    })
    await writeDurable(file, privateKey)
    return privateKey
  }

  /** Removes that key, since the node has joined. Never rejects: the next start tries again. */
  removeJoiningKey(): Promise<void> {
    return removeTree(`${this.dir}.joining`).catch(() => {})
  }

  async load(): Promise<{ readonly state: NodeState; readonly identity: NodeIdentity } | null> {
    const text = await readIfPresent(join(this.dir, FILES.state))
    if (text === null) return null
    await this.#finishIdentity()
    const [cert, key, ca] = await Promise.all(
      [FILES.cert, FILES.key, FILES.ca].map((f) => readIfPresent(join(this.dir, f))),
    )
    if (!cert || !key || !ca) {
      throw new ShoalError(
        'internal',
        'swarmStateIncomplete',
        `${this.dir} lacks this node's certificate, key or root; restore it from a backup, or remove the directory and join again`,
      )
    }
    const state = parseWithChecksum<NodeState>(text)
    await this.#updateCopy(text)
    return { state, identity: readIdentity({ cert, key, ca }) }
  }

  /** Writes the state file last, so that a crash before that leaves no half-joined node. */
  async save(state: NodeState, identity: NodeIdentity): Promise<void> {
    await this.saveIdentity(identity)
    await this.saveState(state)
  }

  /**
   * `identity.key` is in clear. Key and certificate belong together after a crash at any moment: the new key first gets
   * a name that says which certificate it belongs to, and replaces the old key only after the certificate was replaced.
   */
  saveIdentity(identity: NodeIdentity): Promise<void> {
    return this.#writes.run(async () => {
      const waiting = pendingKeyFile(identity.cert)
      await this.#writeKey(identity.key, waiting)
      await writeDurable(join(this.dir, FILES.cert), identity.cert, 0o644)
      await this.#commitKey(waiting)
      this.#key = identity.key
      // Last, since a node with the cluster's roots counts as renewed. The old root has cross-signed a new one.
      await writeDurable(join(this.dir, FILES.ca), identity.ca, 0o644)
    })
  }

  #writeKey(key: string, file = FILES.key): Promise<void> {
    return writeDurable(join(this.dir, file), this.#secret === null ? key : sealNodeKey(key, this.#secret))
  }

  async #commitKey(waiting: string): Promise<void> {
    await rename(join(this.dir, waiting), join(this.dir, FILES.key))
    await syncDirectory(dirname(join(this.dir, FILES.key)))
  }

  /** Finishes a `saveIdentity` that a crash interrupted. The certificate on disk decides which key is kept. */
  async #finishIdentity(): Promise<void> {
    const waiting = pendingKeyFile((await readIfPresent(join(this.dir, FILES.cert))) ?? '')
    const dir = dirname(waiting)
    const names = await readdir(join(this.dir, dir)).catch((): string[] => [])
    for (const name of names.filter((n) => n.startsWith(`${basename(FILES.key)}-`)))
      if (join(dir, name) === waiting) await this.#commitKey(waiting)
      else await removeTree(join(this.dir, dir, name))
  }

  saveState(state: NodeState): Promise<void> {
    return this.#writes.run(async () => {
      const text = stringifyWithChecksum(state)
      await writeDurable(join(this.dir, FILES.state), text)
      await this.#updateCopy(text)
    })
  }

  /** Resolves when the writes that have begun are finished. */
  idle(): Promise<void> {
    return this.#writes.run(async () => {})
  }

  /** Never rejects: the node works without the copy, as on a full disk, and the next start writes it. */
  async #updateCopy(text: string): Promise<void> {
    const file = join(this.dir, NODE_STATE_COPY)
    if ((await readIfPresent(file).catch(() => null)) !== text) await writeDurable(file, text).catch(() => {})
  }

  /**
   * Atomically replaces this store's directory with that of `other`, which must be complete. After a crash in between,
   * `recoverStaged` finishes the rename.
   */
  async replaceBy(other: NodeStateStore): Promise<void> {
    await this.wipe()
    await rename(other.dir, this.dir)
    await syncDirectory(dirname(this.dir))
  }

  /** Handles what an interrupted restore has left: if it was complete, it is finished, otherwise it is removed. */
  async recoverStaged(staged: NodeStateStore): Promise<void> {
    const [own, other] = await Promise.all([this.dir, staged.dir].map((dir) => readIfPresent(join(dir, FILES.state))))
    if (own === null && other !== null) await this.replaceBy(staged)
    else await removeTree(staged.dir)
  }

  /** Ends the membership, or rejects and changes nothing. `leave` makes that durable. */
  async markLeft(): Promise<void> {
    // The new name tells this apart from the loss of the file, which is damage. An earlier `saveState` must not undo it.
    await this.#writes.run(() => rename(join(this.dir, FILES.state), join(this.dir, FILES.left)).catch(unlessMissing))
    this.#key = null
    this.#secret = null
  }

  /** From here on the node is in no swarm. The files that remain tell the next start that leaving was not finished. */
  async leave(): Promise<void> {
    await this.markLeft()
    await syncDirectory(this.dir).catch(unlessMissing)
  }

  /** Whether there are files but no membership: an `init`, `join` or `leave` was interrupted. */
  async hasLeftovers(): Promise<boolean> {
    const names = await readdir(this.dir).catch((): string[] => [])
    return !names.includes(FILES.state) && names.some((name) => LEFTOVER_FILES.includes(name))
  }

  async wipe(): Promise<void> {
    await this.leave()
    await removeTree(join(this.dir, 'worker')) // before node.json.left, without which it would look like damage
    await removeTree(this.dir)
  }
}

function unlessMissing(e: NodeJS.ErrnoException): void {
  if (e.code !== 'ENOENT') throw e
}

const pendingKeyFile = (cert: string): string => `${FILES.key}-${hash('sha256', cert).slice(0, 16)}`

const isSame = (a: Uint8Array | null, b: Uint8Array | null): boolean =>
  a === b || (a !== null && b !== null && Buffer.compare(a, b) === 0)
