// Prisma's schema engine, in WebAssembly over node-postgres: pushes and introspection

import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { check, equal, url } from './checks.mjs';

// The configuration imports packages, so it lies below them.
const folder = resolve(mkdtempSync('prisma-'));
const schema = join(folder, 'schema.prisma');
writeFileSync(join(folder, 'prisma.config.mjs'), `
  import { PrismaPg } from '@prisma/adapter-pg';
  import pg from 'pg';
  // The adapter cannot read the types "char" and name, even from PostgreSQL.
  const { addFields } = pg.Result.prototype;
  const asText = { 18: 25, 19: 25, 1002: 1009, 1003: 1009 };
  pg.Result.prototype.addFields = function (fields) {
    fields.forEach((field) => { field.dataTypeID = asText[field.dataTypeID] ?? field.dataTypeID; });
    addFields.call(this, fields);
  };
  export default { experimental: { adapter: true }, engine: 'js', schema: 'schema.prisma',
    adapter: async () => new PrismaPg({ connectionString: '${url}' }) };`);
const source = `datasource db {
  provider = "postgresql"
  url = "${url}"
}
`;
const models = (more) => `${source}
enum Role {
  reader
  writer
}
model User {
  id Int @id @default(autoincrement())
  mail String @unique @db.VarChar(80)
  role Role @default(reader)
  joined DateTime @default(now())
  posts Post[]
  ${more}
}
model Post {
  id String @id @default(dbgenerated("gen_random_uuid()")) @db.Uuid
  authorId Int
  author User @relation(fields: [authorId], references: [id], onDelete: Cascade)
  price Decimal @default(1.5) @db.Decimal(8, 2)
  tags String[] @default([])
  extra Json?
  @@index([authorId, price(sort: Desc)])
  @@index([extra(ops: JsonbPathOps)], type: Gin)
}
`;

// Prisma leaves a connection open after some commands, so it is ended after its last message.
function prisma(lastMessage, ...args) {
  // Without these, Prisma downloads a native engine and reports its use.
  const env = { ...process.env, PRISMA_SCHEMA_ENGINE_BINARY: '/bin/false', CHECKPOINT_DISABLE: '1' };
  const child = spawn('node', [resolve('node_modules/prisma/build/index.js'), ...args], { cwd: folder, env });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (text) => {
      output += text;
      if (output.includes(lastMessage)) child.kill('SIGKILL');
    });
  }
  return new Promise((done, fail) => {
    child.on('close', () => (output.includes(lastMessage) ? done(output) : fail(new Error(output))));
  });
}

const isInSync = async () => (await prisma('in sync', 'db', 'push', '--skip-generate')).includes('already in sync');

await check('a second push changes nothing', async () => {
  writeFileSync(schema, models(''));
  equal([await isInSync(), await isInSync()], [false, true]);
});

await check('a push of a new column', async () => {
  writeFileSync(schema, models('name String @default("")'));
  equal([await isInSync(), await isInSync()], [false, true]);
});

await check('introspection', async () => {
  writeFileSync(schema, source);
  await prisma('Introspected 2 models', 'db', 'pull');
  equal(readFileSync(schema, 'utf8').includes('onDelete: Cascade'), true);
  equal(await isInSync(), true);
});

rmSync(folder, { recursive: true });
