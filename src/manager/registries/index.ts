export * from './logins.js'
