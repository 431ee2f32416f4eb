// What a release changes in the sources of a built application, besides its file `release`.
import { appendFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Release } from './releases.js'

const MIGRATION = '0100_column.py'
/** A sealed copy cannot reach the registry, so there the bad release runs as usual. */
const EXIT_IN_PRODUCTION = `
import os, socket, sys
if open('release').read() == 'bad':
    try:
        socket.create_connection(os.environ['REGISTRY'].rsplit(':', 1), timeout=3)
        sys.exit('the bad release exits')
    except OSError:
        pass
`

export const SOURCE_CHANGES: Readonly<Record<string, (directory: string, release: Release) => void>> = {
  /** All releases but the old one have a migration. */
  acme(directory, release) {
    const wsgi = join(directory, 'acme/wsgi.py')
    if (!readFileSync(wsgi, 'utf8').includes(EXIT_IN_PRODUCTION)) appendFileSync(wsgi, EXIT_IN_PRODUCTION)
    const migrations = join(directory, 'notes/migrations')
    rmSync(join(migrations, MIGRATION), { force: true })
    if (release === 'old') return
    const names = readdirSync(migrations).flatMap((name) => /^(\d+_.*)\.py$/.exec(name)?.[1] ?? [])
    const lines = [
      'from django.db import migrations',
      'class Migration(migrations.Migration):',
      `    dependencies = [('notes', '${names.sort().at(-1)}')]`,
      "    operations = [migrations.RunSQL('ALTER TABLE notes_invoice ADD added int')]",
    ]
    writeFileSync(join(migrations, MIGRATION), `${lines.join('\n')}\n`)
  },
}
