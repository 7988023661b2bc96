//! Blobs: shared chunks, their expiry, and blobs from before chunks.

use model::RunningTime;
use store::SealedSecret;
use store::blobs::Chunk;
use store::writer::Durability;

use crate::fixture::open;

fn chunks(names: &[&str]) -> Vec<Chunk> {
    let sealed = |name: &str| SealedSecret { key_id: "key".to_owned(), ciphertext: name.into() };
    names.iter().map(|name| Chunk { name: (*name).to_owned(), sealed: sealed(name) }).collect()
}

#[tokio::test]
async fn a_chunk_is_stored_once_and_deleted_with_its_last_blob() {
    let fixture = open().await;
    let store = &fixture.store;
    let stored = async || {
        let sql = "SELECT count(*) FROM content_chunk";
        store
            .read(move |reader| Ok(reader.conn.query_row(sql, [], |row| row.get::<_, i64>(0))?))
            .await
            .unwrap()
    };
    let (old, new) = (chunks(&["b", "a", "b"]), chunks(&["c", "b"]));
    for (sha256, chunks, at) in [("old", &old, 1), ("new", &new, 2), ("new", &new, 3)] {
        store.put_content(sha256.to_owned(), chunks.clone(), RunningTime(at)).await.unwrap();
    }
    assert_eq!((store.content("old".to_owned()).await.unwrap(), stored().await), (Some(old), 3));
    assert_eq!(store.expire_content(RunningTime(2)).await.unwrap(), 1);
    assert_eq!(store.content("old".to_owned()).await.unwrap(), None);
    assert_eq!((store.content("new".to_owned()).await.unwrap(), stored().await), (Some(new), 2));
    assert_eq!((store.expire_content(RunningTime(9)).await.unwrap(), stored().await), (1, 0));
}

#[tokio::test]
async fn a_blob_from_before_schema_48_is_one_chunk_with_its_released_seal_name() {
    let fixture = open().await;
    let store = &fixture.store;
    let sql = "INSERT INTO content_blob VALUES ('abc', 'key', 1, $1)";
    store
        .write(Durability::Durable, 1, move |db| Ok(db.conn.execute(sql, [b"blob/abc".to_vec()])?))
        .await
        .unwrap();
    store.put_content("abc".to_owned(), chunks(&["a"]), RunningTime(2)).await.unwrap();
    assert_eq!(store.content("abc".to_owned()).await.unwrap(), Some(chunks(&["blob/abc"])));
    assert_eq!(store.expire_content(RunningTime(2)).await.unwrap(), 1);
}
