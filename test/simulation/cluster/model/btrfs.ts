// The file system of a volume with a size, and the commands of btrfs-progs. It has no block groups.
import { buffer } from 'node:stream/consumers'
import { isDeepStrictEqual } from 'node:util'
import type { Simulation } from '../simulation.js'
import { BLOCK_BYTES, Device, errno, type Inode } from './file-system.js'
import type { Invocation } from './kernel.js'
import { Snapshots } from './snapshots.js'

interface Subvolume {
  /** A received subvolume has that of the one that was sent. */
  readonly uuid: number
  /** In the simulation's time. */
  readonly createdMs: number
  readonly isReadOnly: boolean
  /** Of a snapshot. */
  readonly sourceUuid?: number
}

type Metadata = Pick<Inode, 'type' | 'mode' | 'uid' | 'gid' | 'mtimeMs' | 'holeBytes' | 'attributes'>

/** The first line of a send stream. */
interface SendStream extends Subvolume {
  readonly name: string
  readonly parentUuid: number | null
  /** Paths with their metadata and contents. Null stands for the contents that the parent has there. */
  readonly entries: readonly (readonly [string, Metadata, string | null])[]
}

/** The changed blocks that heavy writes add to a stream. */
const HEAVY_WRITES = Buffer.alloc(4e6)
const IMAGES = new WeakMap<Inode, Btrfs>()

const failure = (message: string): Error => Object.assign(new Error(`ERROR: ${message}`), { code: 'EINVAL' })

function metadataOf({ type, mode, uid, gid, mtimeMs, holeBytes, attributes }: Inode): Metadata {
  return { type, mode, uid, gid, mtimeMs, holeBytes, attributes }
}

export class Btrfs extends Device {
  readonly subvolumes = new WeakMap<Inode, Subvolume>()

  constructor(
    private readonly sim: Simulation,
    readonly file: Inode,
    sizeBytes: number,
  ) {
    super(sim.files, sizeBytes, file.device.clock)
    const { usage } = sim.state(Snapshots)
    this.otherBytes = () => Math.ceil((this.sizeBytes * (usage.get(file.parent?.name ?? '') ?? 0)) / 100)
    IMAGES.set(file, this)
  }

  /** The file system in an image file; undefined if it has none. */
  static in = (file: Inode | null | undefined): Btrfs | undefined => IMAGES.get(file!)

  /** The file system that has an inode. */
  static of({ device, name }: Inode): Btrfs {
    if (!(device instanceof Btrfs)) throw failure(`not a btrfs filesystem: ${name}`)
    return device
  }

  subvolume(inode: Inode): Subvolume {
    const subvolume = this.subvolumes.get(inode)
    if (!subvolume) throw failure(`Not a Btrfs subvolume: ${inode.name}`)
    return subvolume
  }

  createSubvolume(directory: Inode, name: string, isReadOnly = false): Inode {
    this.allocate(BLOCK_BYTES)
    const root = directory.create(name, 'directory')
    this.subvolumes.set(root, { uuid: root.number, createdMs: this.sim.time.now, isReadOnly })
    return root
  }

  snapshot(source: Inode, directory: Inode, name: string, isReadOnly = false): void {
    if (directory.device !== this) throw errno('EXDEV', name)
    const sourceUuid = this.subvolume(source).uuid
    const snapshot = this.createSubvolume(directory, name, isReadOnly)
    this.subvolumes.set(snapshot, { ...this.subvolume(snapshot), sourceUuid })
    snapshot.copyFrom(source)
  }

  /** Whether the snapshot was taken of this subvolume, and still has the same files. */
  isUnchanged(source: Inode, snapshot: Inode): boolean {
    const filesOf = (root: Inode) => [...root.walk()].map(([path, inode]) => [path, metadataOf(inode), inode.data])
    const isOfSource = this.subvolume(snapshot).sourceUuid === this.subvolume(source).uuid
    return isOfSource && isDeepStrictEqual(filesOf(source), filesOf(snapshot))
  }
}

/** `mkfs.btrfs --byte-count BYTES FILE`. */
export async function makeBtrfs({ sim, files, args }: Invocation): Promise<undefined> {
  void new Btrfs(sim, files.get(args.at(-1)!), Number(args.at(-2)))
}

export async function btrfs(invocation: Invocation): Promise<undefined> {
  const { files, args, stdout } = invocation
  const paths = args.filter((arg) => arg.startsWith('/'))
  const { directory, name, inode } = files.locate(paths.at(-1)!)
  const fileSystem = Btrfs.of(inode ?? directory)
  if (args[0] === 'send') return send(invocation, fileSystem)
  if (args[0] === 'receive') return receive(invocation, fileSystem)
  switch (`${args[0]} ${args[1]}`) {
    case 'subvolume create':
      return void fileSystem.createSubvolume(directory, name)
    case 'subvolume snapshot':
      return void fileSystem.snapshot(files.get(paths[0]!), directory, name, args.includes('-r'))
    case 'subvolume delete':
      for (const path of paths) if (fileSystem.subvolume(files.get(path))) files.get(path).remove()
      return
    case 'filesystem resize':
      if (Number(args[2]) > fileSystem.file.sizeBytes) throw failure('unable to resize: File too large')
      fileSystem.sizeBytes = Number(args[2])
      return
    case 'balance start':
      return void stdout.write('Done, had to relocate 1 out of 3 chunks\n')
    case 'subvolume list':
    case 'subvolume sync':
    case 'filesystem sync':
      return
    default:
      throw new TypeError(`btrfs ${args.join(' ')} is not simulated`)
  }
}

/** `btrfs send [-p PARENT] SUBVOLUME`. */
function send({ sim, files, args, stdout }: Invocation, fileSystem: Btrfs): undefined {
  const [root, parent] = [files.get(args.at(-1)!), args[1] === '-p' ? files.get(args[2]!) : null]
  const subvolume = fileSystem.subvolume(root)
  if (!subvolume.isReadOnly) throw failure(`subvolume ${root.name} is not read-only`)
  const entries = [...root.walk()].map(([path, inode]) => {
    const { data } = inode
    const isShared = data.length > 0 && parent && files.find(path, false, parent)?.data === data
    return [path, metadataOf(inode), isShared ? null : data.toString('latin1')] as const
  })
  const parentUuid = parent && fileSystem.subvolume(parent).uuid
  stdout.write(`${JSON.stringify({ ...subvolume, name: root.name, parentUuid, entries } satisfies SendStream)}\n`)
  if (sim.state(Snapshots).transferShare > 0) stdout.write(HEAVY_WRITES)
}

/** `btrfs receive DIRECTORY`. If it fails or is killed, it leaves an incomplete subvolume. */
async function receive({ sim, files, args, stdin, step }: Invocation, fileSystem: Btrfs): Promise<undefined> {
  const [directory, state, input] = [files.get(args.at(-1)!), sim.state(Snapshots), await buffer(stdin)]
  if (!input.includes('\n')) throw failure('empty stream is not considered valid')
  const { name, parentUuid, entries, ...subvolume } = JSON.parse(
    input.toString('utf8', 0, input.indexOf('\n')),
  ) as SendStream
  const parent = [...directory.entries!.values()].find((entry) => fileSystem.subvolumes.get(entry)?.uuid === parentUuid)
  if (parentUuid !== null && !parent) throw failure('cannot find parent subvolume')
  await step()
  const root = fileSystem.createSubvolume(directory, name)
  await step(parent && state.transferShare * (subvolume.createdMs - fileSystem.subvolume(parent).createdMs))
  for (const [path, metadata, contents] of entries) {
    const place = files.locate(path, false, root)
    const inode = place.directory.create(place.name, metadata.type)
    if (contents === null) inode.data = files.get(path, false, parent).data
    else if (contents !== '') inode.write(Buffer.from(contents, 'latin1'))
    Object.assign(inode, metadata)
  }
  fileSystem.subvolumes.set(root, subvolume)
  if (!parent) state.fullCopies++
}
