import { execFile } from 'node:child_process'
import { createReadStream, existsSync } from 'node:fs'
import { readdir, rename, rm, stat, statfs, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import type { PackageJson } from '../../common/api/package.js'
import { makeDurableDirectory, syncDirectory, writeSynced } from '../../common/durable-file.js'
import { digestOfFile } from '../../common/file-digest.js'
import { type Clock, conflict, invalid, newHexId, notFound, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { fromDebianVersion, isShoalVersion, toDebianVersion } from '../../common/shoal-version.js'
import { binarySize } from '../../common/size.js'

/** The size limit of a package, in bytes: several times that of an uncompressed one. */
const PACKAGE_BYTES_MAX = 1024 ** 3
/** The space that an upload has to leave free, in bytes, so that it does not stop a manager. */
const FREE_BYTES_MIN = 256 * 1024 ** 2
/** How long an upload is kept after its last use, in ms. An upgrade keeps its own link to the file. */
const UNUSED_MS_MAX = 24 * 3_600_000
const DPKG_TIMEOUT_MS = 10 * 60_000
const REMEDY = 'give shoal_VERSION_ARCHITECTURE.deb, which npm run package builds'

/** The Debian packages that were uploaded to this node, by digest. Only a complete package of Shoal is stored. */
export class PackageUploads {
  constructor(
    /** <data-root>/maintenance/uploads */
    private readonly dir: string,
    private readonly clock: Pick<Clock, 'now'>,
  ) {}

  /** Returns where the package with this digest is stored. @throws invalid `badDigest` */
  pathOf(digest: string): string {
    const hex = /^sha256:([0-9a-f]{64})$/.exec(digest)?.[1]
    if (!hex)
      throw invalid('badDigest', `invalid digest "${printable(digest, 80)}": use sha256: and 64 hexadecimal digits`)
    return join(this.dir, `${hex}.deb`)
  }

  /** Describes a package, and postpones its removal. A damaged file counts as missing. @throws notFound `noSuchPackage` */
  async inspect(digest: string): Promise<PackageJson> {
    const path = this.pathOf(digest)
    if (!existsSync(path) || (await digestOfFile(path)) !== digest)
      throw notFound('noSuchPackage', `this node has no package ${digest}: upload it again`)
    const now = new Date(this.clock.now())
    await utimes(path, now, now)
    return describe(path, digest)
  }

  read(digest: string): Readable {
    return createReadStream(this.pathOf(digest))
  }

  /** Checks a package, and stores it durably. @throws invalid `badPackage`; unavailable `diskFull`; conflict `noDpkg` */
  async store(digest: string, sizeBytes: number, content: AsyncIterable<Uint8Array>): Promise<PackageJson> {
    const path = this.pathOf(digest)
    if (sizeBytes > PACKAGE_BYTES_MAX)
      throw invalid('badPackage', `the file is larger than ${binarySize(PACKAGE_BYTES_MAX)}: ${REMEDY}`)
    await makeDurableDirectory(this.dir)
    await this.#requireSpace(sizeBytes + FREE_BYTES_MIN)
    const temporary = join(this.dir, `${newHexId()}.tmp`)
    try {
      await writeSynced(temporary, content)
      if ((await digestOfFile(temporary)) !== digest)
        throw invalid('badPackage', `the received file does not have the digest ${digest}: upload it again`)
      const description = await describe(temporary, digest)
      // The control file comes first, so only unpacking shows that the client's own file was truncated.
      await dpkgDeb(['--contents', temporary])
      await rename(temporary, path)
      await syncDirectory(this.dir)
      return description
    } finally {
      await rm(temporary, { force: true })
    }
  }

  /** Removes the packages that were not used for a day, and what a crash has left of an upload. */
  async removeExpired(): Promise<void> {
    if (!existsSync(this.dir)) return
    for (const name of await readdir(this.dir)) {
      const path = join(this.dir, name)
      // An upload may have ended since the directory was read.
      const file = await stat(path).catch(() => null)
      if (file?.isFile() && this.clock.now() - file.mtimeMs > UNUSED_MS_MAX) await rm(path, { force: true })
    }
  }

  async #requireSpace(neededBytes: number): Promise<void> {
    const { bavail, bsize } = await statfs(this.dir)
    if (bavail * bsize < neededBytes)
      throw unavailable(
        'diskFull',
        `the disk is full: ${this.dir} needs ${binarySize(neededBytes)}, and ${binarySize(bavail * bsize)} are free: run shoal system prune on that node, or enlarge the disk`,
      )
  }
}

/** Reads the control file of a package. @throws invalid `badPackage` unless it is Shoal's */
async function describe(path: string, digest: string): Promise<PackageJson> {
  const control = await dpkgDeb(['--field', path, 'Package', 'Version', 'Architecture'])
  const field = (name: string): string => printable(new RegExp(`^${name}: (.*)$`, 'm').exec(control)?.[1] ?? '', 100)
  const version = fromDebianVersion(field('Version'))
  if (field('Package') !== 'shoal' || !isShoalVersion(version) || toDebianVersion(version) !== field('Version'))
    throw invalid(
      'badPackage',
      `the file is the package ${field('Package')} ${field('Version')}, which is not a version of Shoal: ${REMEDY}`,
    )
  return { Digest: digest, Version: version, Architecture: field('Architecture'), Size: (await stat(path)).size }
}

/** Runs dpkg-deb, which executes nothing of a package, and returns its output. */
function dpkgDeb(args: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile('dpkg-deb', args, { timeout: DPKG_TIMEOUT_MS }, (error, stdout, stderr) => {
      if (!error) resolve(stdout)
      else if (error.code === 'ENOENT')
        reject(conflict('noDpkg', 'this node has no dpkg-deb: connect to a manager that has, or upgrade by hand'))
      else {
        const cause = printable((stderr || error.message).split('\n')[0]!.replace(/\/[^\s']+\.tmp/, 'FILE'), 300)
        reject(invalid('badPackage', `the file is truncated or damaged (${cause}): copy or build it again`))
      }
    })
  })
}
