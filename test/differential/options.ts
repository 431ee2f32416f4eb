// Arguments of the soaks that run on dockerd.
import { findPrograms } from '../support/skip.js'

export function refuse(message: string): never {
  console.error(message)
  process.exit(2)
}

export function wholeNumber(name: string, text: string): number {
  return /^[1-9]\d{0,8}$/.test(text)
    ? Number(text)
    : refuse(`invalid ${name} "${text}": give a number from 1 to 999999999`)
}

export const findDockerd = (): string =>
  process.env.DOCKERD ?? findPrograms('dockerd')[0] ?? refuse('dockerd not found: install it, or set DOCKERD')
