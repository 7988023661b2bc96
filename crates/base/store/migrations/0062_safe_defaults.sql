-- The server lists the ports that these projects have open, and leaves them open until a person answers.
INSERT INTO setting (name, value) SELECT 'exposure', '"unlisted"' WHERE EXISTS (SELECT 1 FROM project);
