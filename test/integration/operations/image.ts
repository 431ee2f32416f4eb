import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { succeeds } from '../backup-kit.js'
import { type Lab, type LabHost, webImage } from '../support.js'

/** The image has a tag for each of the versions 1 to this. */
export const VERSIONS = 3
/** The user of all containers, and so the owner of the volumes' files. */
export const NOBODY = 65534
const POSTGRES_DIR = '/usr/lib/postgresql'

/** Builds the application's image in all versions, and pushes it to the lab's registry. Returns the repository. */
export async function pushImages(lab: Lab, host: LabHost): Promise<string> {
  const [context, repository] = [join(lab.plan.dir, 'context'), `${lab.plan.registry}/shop`]
  cpSync('test/integration/operations/image', context, { recursive: true })
  const files = postgresFiles().map((path) => path.slice(1))
  execFileSync('tar', ['--create', '--dereference', '--file', join(context, 'postgresql.tar'), '-C', '/', ...files])
  const base = await webImage(lab, host)
  for (let version = 1; version <= VERSIONS; version++) {
    const args = [`BASE_IMAGE=${base}`, `POSTGRES_BIN=${postgresBin()}`, `VERSION=${version}`]
    const tag = `${repository}:${version}`
    await succeeds(host, ['build', '--quiet', '--tag', tag, ...args.map((arg) => `--build-arg=${arg}`), context])
    await succeeds(host, ['push', '--quiet', tag])
  }
  return repository
}

/** The directory with the programs of the machine's PostgreSQL. @throws if it is not installed */
export function postgresBin(): string {
  const versions = existsSync(POSTGRES_DIR) ? readdirSync(POSTGRES_DIR) : []
  const dir = versions.map((v) => join(POSTGRES_DIR, v, 'bin')).findLast((bin) => existsSync(join(bin, 'postgres')))
  if (!dir) throw new Error('PostgreSQL is not installed: apt install postgresql')
  return dir
}

/** The server and the client, with their libraries and what `initdb` reads. */
export function postgresFiles(): string[] {
  const bin = postgresBin()
  const programs = ['postgres', 'initdb', 'psql'].map((name) => join(bin, name))
  const modules = ['plpgsql.so', 'dict_snowball.so'].map((name) => join(bin, '../lib', name))
  const share = join(bin, '..').replace('/usr/lib/', '/usr/share/')
  return [...new Set([...withLibraries(programs), ...modules, share, '/usr/share/zoneinfo/UTC'])]
}

/** The programs and their shared libraries. */
export function withLibraries(programs: readonly string[]): string[] {
  const libraries = execFileSync('ldd', programs, { encoding: 'utf8' }).match(/\/\S+(?= \(0x)/g) ?? []
  return [...programs, ...libraries]
}
