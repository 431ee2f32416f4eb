import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { closeSync, existsSync, openSync, readFileSync, readSync } from 'node:fs'
import { Readable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { pack } from 'tar-stream'

/** The name of the image on the hosts of a lab. Without a registry in it, the name would belong to Docker Hub. */
export const WEB_IMAGE = 'localhost/web'

/** The path at which a host's busybox is expected. */
export const BUSYBOX = '/bin/busybox'
/** Serves the page if the host has no busybox to put into the image, which then has no shell. */
const HTTPD = fileURLToPath(new URL('../../native/shoal-httpd', import.meta.url))

/** The directory that the image serves by default. */
const DOCUMENT_ROOT = '/var/www'

const PAGE =
  '<!doctype html>\n<title>Shoal</title>\n<h1>It swims</h1>\n<p>Served from a container of a Shoal cluster.</p>\n'
/** Prints the host name, which shows the task that answered. */
const WHO = '#!/bin/sh\nprintf "Content-Type: text/plain\\r\\n\\r\\n"\nhostname\n'

/** A root file system with busybox and all its applets, a web page, and a script that says which task answered. */
export function webRootfs(
  busybox: string | null = isStatic(BUSYBOX) ? BUSYBOX : null,
  documentRoot = DOCUMENT_ROOT,
  mtime?: Date,
): Readable {
  const tar = pack()
  const dir = (name: string, mode = 0o755): void => {
    tar.entry({ name: `${name}/`, type: 'directory', mode, mtime })
  }
  const file = (name: string, data: string | Buffer, mode: number): void => {
    tar.entry({ name, mode, mtime }, data)
  }
  for (const d of ['bin', 'dev', 'etc', 'proc', 'sys', 'root']) dir(d)
  const site = documentRoot.slice(1)
  const segments = `${site}/cgi-bin`.split('/')
  for (let depth = 1; depth <= segments.length; depth++) dir(segments.slice(0, depth).join('/'))
  dir('tmp', 0o1777)
  if (busybox) {
    file('bin/busybox', readFileSync(busybox), 0o755)
    for (const applet of execFileSync(busybox, ['--list'], { encoding: 'utf8' }).split('\n')) {
      if (applet && applet !== 'busybox')
        tar.entry({ name: `bin/${applet}`, type: 'symlink', linkname: 'busybox', mtime })
    }
  } else file('bin/httpd', readFileSync(HTTPD), 0o755)
  file('etc/passwd', 'root:x:0:0:root:/root:/bin/sh\n', 0o644)
  file('etc/group', 'root:x:0:\n', 0o644)
  file(`${site}/index.html`, PAGE, 0o644)
  file(`${site}/cgi-bin/who`, WHO, 0o755)
  tar.finalize()
  return Readable.from(tar)
}

const serverCommand = (documentRoot: string): string[] => ['httpd', '-f', '-p', '80', '-h', documentRoot]

/** The image as an archive for `docker load`. Its times are fixed, so a host that is added later gets the same image ID. */
export async function webArchive(): Promise<Buffer> {
  const created = new Date(0)
  const layer = Buffer.concat(await webRootfs(undefined, DOCUMENT_ROOT, created).toArray())
  const config = {
    created,
    os: 'linux',
    architecture: process.arch === 'x64' ? 'amd64' : process.arch,
    // As process 1, httpd ignores SIGTERM, and each stop would take the whole grace period.
    config: {
      Cmd: serverCommand(DOCUMENT_ROOT),
      Env: ['PATH=/bin'],
      ExposedPorts: { '80/tcp': {} },
      StopSignal: 'SIGKILL',
    },
    rootfs: { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] },
  }
  const manifest = [{ Config: 'config.json', RepoTags: [`${WEB_IMAGE}:latest`], Layers: ['layer.tar'] }]
  const tar = pack()
  tar.entry({ name: 'manifest.json' }, JSON.stringify(manifest))
  tar.entry({ name: 'config.json' }, JSON.stringify(config))
  tar.entry({ name: 'layer.tar' }, layer)
  tar.finalize()
  return Buffer.concat(await Readable.from(tar).toArray())
}

/** The changes for `docker import` that turn this file system into a web server. */
export function webChanges(documentRoot: string): string[] {
  return [`CMD ${JSON.stringify(serverCommand(documentRoot))}`, 'ENV PATH=/bin', 'EXPOSE 80']
}

/** The changes for the default document root. */
export const WEB_CHANGES = webChanges(DOCUMENT_ROOT)

/**
 * Whether the program needs no interpreter (PT_INTERP), which an empty image does not have. Debian's package busybox
 * needs one, busybox-static does not.
 */
export function isStatic(program: string): boolean {
  if (!existsSync(program)) return false
  const fd = openSync(program, 'r')
  try {
    // elf(5), 64 bits, little-endian: e_phoff, e_phentsize and e_phnum, then the type of each header.
    const head = Buffer.alloc(4096)
    readSync(fd, head, 0, head.length, 0)
    const [start, size, count] = [Number(head.readBigUInt64LE(32)), head.readUInt16LE(54), head.readUInt16LE(56)]
    const types = Array.from({ length: count }, (_, i) => head.readUInt32LE(start + i * size))
    return !types.includes(3)
  } finally {
    closeSync(fd)
  }
}
