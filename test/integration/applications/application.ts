// The applications of the reference data, whose README describes their files, and those of test/data/applications.
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { run } from '../../support/run.js'
import { sharedDir } from '../../support/shared.js'
import type { Http } from './http-client.js'

/** Runs a command in a service, and returns its output. */
export type Exec = (service: string, ...words: string[]) => Promise<string>

/** The default export of an application's app.mjs. Its functions throw if the application fails. */
interface Driver {
  /** The service that serves clients, and its container's port. */
  readonly service: string
  readonly port: number
  /** The database's service, which has to get a dump. */
  readonly dump?: string
  /** A variable of .env that an operator would change, and its new value. */
  readonly setting: readonly [name: string, value: string]
  /** How many acknowledged records the application loses in each stop under Compose too. */
  readonly lossUnderCompose?: number
  /** Creates the client's account. Returns the state that the other functions get. */
  setUp(http: Http, context: { readonly domain: string; readonly exec: Exec }): Promise<unknown>
  read(http: Http, state: unknown): Promise<void>
  write(http: Http, state: unknown, record: number): Promise<void>
  /** Returns the numbers of all stored records, with duplicates. */
  stored(http: Http, state: unknown): Promise<number[]>
}

export interface Application extends Driver {
  /** It is also the name of the project, and of its image's repository. */
  readonly name: string
  readonly domain: string
  /** The directory with its Compose file. */
  readonly projectDirectory: string
  /** Whether its image is built from that directory. Otherwise it is in the lab's registry. */
  readonly isBuilt: boolean
}

const OWN_DIRECTORY = resolve('test/data/applications')
/** Those applications need no images. */
const isOwn = (name: string): boolean => existsSync(join(OWN_DIRECTORY, name))

const referenceDirectory = (): string =>
  resolve(
    sharedDir('real', 'applications') ??
      assert.fail('the reference data real/applications is missing: set SHOAL_SHARED'),
  )

export const applicationNames = (): string[] =>
  [OWN_DIRECTORY, referenceDirectory()].flatMap((directory) =>
    readdirSync(directory).filter((name) => existsSync(join(directory, name, 'app.mjs'))),
  )

export async function loadApplication(name: string): Promise<Application> {
  const directory = join(isOwn(name) ? OWN_DIRECTORY : referenceDirectory(), name)
  const { default: driver } = (await import(pathToFileURL(join(directory, 'app.mjs')).href)) as { default: Driver }
  // The gateway's own CA signs for .internal, so no ACME server is asked.
  return {
    ...driver,
    name,
    domain: `${name}.internal`,
    projectDirectory: join(directory, 'project'),
    isBuilt: existsSync(join(directory, 'project/Dockerfile')),
  }
}

/** Downloads the layers of an application's images, unless the cache has them. */
export const fetchImages = (name: string, signal: AbortSignal): Promise<void> =>
  runImageScript(name, 'fetch', { signal })

/** Pushes `NAME:old`, `NAME:new` and the images of the other services from the cache. */
export const pushImages = (name: string, registry: string): Promise<void> =>
  runImageScript(name, 'push', { env: { ...process.env, REGISTRY: registry } })

async function runImageScript(name: string, verb: string, options: Parameters<typeof run>[2]): Promise<void> {
  if (isOwn(name)) return
  // Each application has its own directory, since their layers have the same file names.
  const cache = resolve(process.env.SHOAL_APPLICATION_CACHE || 'build/applications/cache', name)
  mkdirSync(cache, { recursive: true })
  const script = join(referenceDirectory(), name, 'images.sh')
  // Both verbs write to the cache, which concurrent runs may share.
  const { status, stderr } = await run('flock', [cache, script, verb, cache], options)
  assert.ok(status === 0, `${script} ${verb} exits with ${status}: ${stderr.trim().slice(-2000)}`)
}
