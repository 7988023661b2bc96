// The URL of a database service.
import { expect, test } from 'vitest';
import { replica, service } from '../testing/services';
import { connectionOf } from './databases';

test('a database that Muster added has its whole URL, and any other has placeholders', () => {
  const postgres = service({ name: 'postgres', image: 'postgres:18@sha256:ab' });
  expect(connectionOf(postgres, ['MUSTER_POSTGRES_PASSWORD'])?.url('postgres', 'a/b')).toBe('postgresql://app:a%2Fb@postgres:5432/app');
  expect(connectionOf(postgres, [])?.url('postgres')).toBe('postgresql://USER:PASSWORD@postgres:5432/DATABASE');
});

test('an added MongoDB names the database of its user', () => {
  const mongodb = service({ name: 'mongodb', image: 'mongo:8.0' });
  expect(connectionOf(mongodb, ['MUSTER_MONGODB_PASSWORD'])?.url('mongodb', 'pw')).toBe('mongodb://app:pw@mongodb:27017/app?authSource=admin');
});

test('the port is the one that it listens on, and an image that only names a database is none', () => {
  const replicas = [replica({ listeners: ['0.0.0.0:6380', '[::]:6380', '127.0.0.11:41234'] })];
  expect(connectionOf(service({ image: 'registry.example:5000/valkey/valkey:9', replicas }), [])?.port).toBe(6380);
  expect(connectionOf(service({ image: 'quay.io/prometheuscommunity/postgres-exporter' }), [])).toBeNull();
});
