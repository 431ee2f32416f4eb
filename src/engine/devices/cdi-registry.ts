import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { fileText } from '../../common/index.js'
import { type CdiSpec, type ContainerEdits, parseCdiSpec } from '../spec/cdi-spec.js'

/** NVIDIA's file for eight GPUs has about 100 KiB. */
const SPEC_BYTES_MAX = 4 * 1024 * 1024

export interface CdiDevice {
  /** Fully qualified: "vendor.com/class=device". */
  readonly name: string
  readonly edits: ContainerEdits
  readonly spec: CdiSpec
  /** The spec file. */
  readonly path: string
}

/** The content of all spec files. */
export interface CdiDevices {
  readonly specDirs: readonly string[]
  readonly byName: ReadonlyMap<string, CdiDevice>
  /** Why files or devices were left out. */
  readonly warnings: readonly string[]
}

interface SpecFile {
  /** Changes when the file does. */
  readonly stamp: string
  readonly spec: CdiSpec | Error
}

/** Finds CDI devices. Every call sees the files as they are then, so a new driver needs no restart of the daemon. */
export class CdiRegistry {
  #files = new Map<string, SpecFile>()

  constructor(private readonly specDirs: () => readonly string[]) {}

  /** A later directory overrides an earlier one. A device that one directory defines twice is left out. */
  async read(): Promise<CdiDevices> {
    const specDirs = this.specDirs()
    const files = new Map<string, SpecFile>()
    const byName = new Map<string, CdiDevice>()
    const warnings: string[] = []
    for (const dir of specDirs) {
      const definedIn = new Map<string, string>()
      for (const path of await specFiles(dir, warnings)) {
        const file = await this.#readFile(path)
        files.set(path, file)
        const { spec } = file
        if (spec instanceof Error) {
          warnings.push(`CDI spec file ${path} is ignored: ${spec.message.split('\n')[0]}`)
          continue
        }
        for (const device of spec.devices) {
          const name = `${spec.kind}=${device.name}`
          const other = definedIn.get(name)
          definedIn.set(name, path)
          if (other === undefined) byName.set(name, { name, edits: device.containerEdits, spec, path })
          else {
            byName.delete(name)
            warnings.push(`CDI device ${name} is ignored: both ${other} and ${path} define it`)
          }
        }
      }
    }
    this.#files = files
    return { specDirs, byName, warnings }
  }

  async #readFile(path: string): Promise<SpecFile> {
    let stamp = ''
    try {
      const stats = await stat(path, { bigint: true })
      stamp = `${stats.ino} ${stats.size} ${stats.ctimeNs}`
      const known = this.#files.get(path)
      if (known?.stamp === stamp) return known
      if (!stats.isFile()) throw new Error('it is not a regular file')
      if (stats.size > SPEC_BYTES_MAX) throw new Error(`it is larger than ${SPEC_BYTES_MAX} bytes`)
      return { stamp, spec: await parseCdiSpec(fileText(await readFile(path))) }
    } catch (caught) {
      // An error of the system, such as too many open files, may be gone at the next call.
      return { stamp: (caught as NodeJS.ErrnoException).syscall ? '' : stamp, spec: caught as Error }
    }
  }
}

async function specFiles(dir: string, warnings: string[]): Promise<string[]> {
  try {
    return (await readdir(dir))
      .filter((name) => /\.(json|yaml)$/.test(name))
      .sort()
      .map((name) => join(dir, name))
  } catch (caught) {
    if ((caught as NodeJS.ErrnoException).code !== 'ENOENT')
      warnings.push(`CDI spec directory ${dir} is ignored: ${(caught as Error).message}`)
    return []
  }
}
