import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parse } from 'yaml'
import type { Laptop } from '../operator/contract.js'
import { FIRST_RELEASE } from './model/images.js'
import type { Settings } from './model/release.js'
import { composeFile, isWithin, type Labels, mountsOf, type Project, RELEASE_FILE, REPOSITORY } from './project.js'

/** What a checkout has before anybody edits it, as far as its project uses the path. */
const FIRST_FILES: Readonly<Record<string, string>> = {
  './.env': 'VERSION=1',
  './token.txt': 'token',
  './settings.ini': 'settings',
  './app/Dockerfile': `FROM ${REPOSITORY}:1\nCOPY . /app`,
  './app/main.sh': 'main',
  [`./app/${RELEASE_FILE}`]: FIRST_RELEASE,
  './site/index.html': 'index',
  './site/assets/style.css': 'style',
  './certs/cert.pem': 'certificate',
  './proxy.conf': 'proxy',
  './conf/main.conf': 'main',
  './conf/extra/more.conf': 'more',
  './app.conf': 'app',
  './data/README': 'readme',
  './data/db/seed': 'seed',
  './state.db': 'state',
}

/** The first files of the paths that `project` uses and `earlier` has not. */
export function newFiles(project: Project, earlier: readonly Project[]): [path: string, text: string][] {
  const uses = ({ services }: Project, path: string): boolean =>
    Object.entries(services).some(([name, service]) =>
      [
        ...mountsOf(name, service).map(({ source }) => source),
        service.env && './.env',
        service.secret && './token.txt',
        service.config && './settings.ini',
        service.build && './app',
      ].some((source) => source && isWithin(path, source)),
    )
  return Object.entries(FIRST_FILES).filter(([path]) => uses(project, path) && !earlier.some((p) => uses(p, path)))
}

/** A project's directory on a laptop. Its paths begin with "./". */
export class Checkout {
  readonly directory: string
  /** The versions of compose.yaml, the oldest first. */
  #projects: Project[] = []

  /** `name` has the form LAPTOP/DIRECTORY. */
  constructor(
    readonly name: string,
    readonly laptop: Laptop,
  ) {
    this.directory = join(laptop.home, name.slice(name.indexOf('/') + 1))
    mkdirSync(this.directory, { recursive: true })
  }

  get project(): Project {
    return this.#projects.at(-1)!
  }

  setProject(project: Project): void {
    for (const [path, text] of newFiles(project, this.#projects)) if (!this.has(path)) this.write(path, `${text}\n`)
    this.#projects.push(project)
    this.write('./compose.yaml', composeFile(project))
  }

  copyFrom(other: Checkout, without: readonly string[]): void {
    this.#projects = [...other.#projects]
    for (const [path, text] of other.files()) if (!without.some((left) => isWithin(path, left))) this.write(path, text)
  }

  has(path: string): boolean {
    return existsSync(join(this.directory, path))
  }

  read(path: string): string {
    return this.has(path) ? readFileSync(join(this.directory, path), 'utf8') : ''
  }

  write(path: string, text: string): void {
    mkdirSync(dirname(join(this.directory, path)), { recursive: true })
    this.remove(path)
    writeFileSync(join(this.directory, path), text)
  }

  remove(path: string): void {
    rmSync(join(this.directory, path), { recursive: true, force: true })
  }

  /** The contents of the files at or below a path. */
  files(path = '.'): [path: string, text: string][] {
    const stats = statSync(join(this.directory, path), { throwIfNoEntry: false })
    if (!stats?.isDirectory()) return stats ? [[path, this.read(path)]] : []
    return readdirSync(join(this.directory, path)).flatMap((name) => this.files(`${path}/${name}`))
  }

  /** The value of VERSION in .env. */
  get version(): string {
    return /^VERSION=(.*)$/m.exec(this.read('./.env'))?.[1] ?? ''
  }

  /** What compose.shoal.yaml says: the labels of the data, the domains by service, the lists of paths, and `updates`. */
  protection(): Settings {
    const file = parse(this.read('./compose.shoal.yaml')) ?? {}
    const services = Object.entries<{ deploy?: { labels?: Labels } }>(file.services ?? {})
    return {
      labels: file['x-shoal']?.volume_labels ?? {},
      updates: file['x-shoal']?.updates ?? 'none',
      followed: file['x-shoal']?.follow_paths ?? [],
      imported: file['x-shoal']?.import_paths ?? [],
      domains: Object.fromEntries(services.map(([name, keys]) => [name, keys?.deploy?.labels?.['shoal.domain'] ?? ''])),
    }
  }
}
